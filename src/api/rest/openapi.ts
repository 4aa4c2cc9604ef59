import { version } from '../../base/version.js';
import { Failure } from '../json/schemas.js';
import type { ApiRoute } from './route.js';

const octets = { 'application/octet-stream': {} };

/** OpenAPI 3.1. */
export function openapi(routes: readonly ApiRoute[]): object {
  const paths: Record<string, Record<string, object>> = {};
  for (const route of routes) {
    const { method, template } = route;
    paths[template] = { ...paths[template], [method.toLowerCase()]: operationOf(route) };
  }
  const schemas: Record<string, unknown> = {};
  return {
    openapi: '3.1.0',
    info: {
      title: 'KeychainDB',
      version: version(),
      license: { name: 'MIT', identifier: 'MIT' },
      description:
        'Numbers of 64 bits are texts, bytes are base64. A key in a path is percent-encoded, and may contain slashes.',
    },
    servers: [{ url: '/' }],
    security: [{}, { user: [] }],
    paths: withReferences(paths, schemas),
    components: { schemas, securitySchemes: { user: { type: 'http', scheme: 'bearer' } } },
  };
}

/** A copy in which a reference stands for each named schema. Adds these schemas to `named`. */
function withReferences(part: unknown, named: Record<string, unknown>): unknown {
  if (typeof part !== 'object' || part === null) return part;
  if (Array.isArray(part)) return part.map((each) => withReferences(each, named));
  const { $id, $ref = $id, ...rest } = part as Record<string, unknown>;
  // `enum` says the same, and generators of clients understand it better.
  if ('enum' in rest) delete rest['anyOf'];
  const fields = Object.entries(rest).map(([name, each]) => [name, withReferences(each, named)]);
  const copy = Object.fromEntries(fields);
  if (typeof $id === 'string') named[$id] = copy;
  return $ref === undefined ? copy : { $ref: `#/components/schemas/${$ref}` };
}

function operationOf(route: ApiRoute): object {
  const { method, template: path, says, query, body, answer, isRaw, isHealth } = route;
  const inPath = [...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => {
    return { name, in: 'path', required: true, schema: { type: 'string' } };
  });
  const inQuery = Object.entries(query?.properties ?? {}).map(([name, schema]) => ({
    name,
    in: 'query',
    schema,
  }));
  const raw = isRaw ? octets : {};
  const content =
    answer === undefined ? { 'text/plain': {} } : { 'application/json': { schema: answer } };
  const failure = { 'application/json': { schema: Failure } };
  return {
    operationId: `${method.toLowerCase()}${path.replaceAll(/\W+(\w?)/g, (_, first: string) => first.toUpperCase())}`,
    summary: says,
    parameters: [...inPath, ...inQuery],
    ...(body && { requestBody: { content: { 'application/json': { schema: body }, ...raw } } }),
    responses: {
      200: { description: 'Done', content: { ...content, ...(body ? {} : raw) } },
      default: { description: 'Refused, or failed', content: failure },
    },
    ...(isHealth && { security: [] }),
  };
}
