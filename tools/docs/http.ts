import { openapi } from '../../src/api/rest/openapi.js';
import { routes } from '../../src/api/rest/routes.js';
import { code, page, prose } from './markdown.js';

/* The parts of OpenAPI that the page shows. */

interface Schema {
  readonly $ref?: string;
  readonly type?: string;
  readonly items?: Schema;
  readonly anyOf?: readonly Schema[];
  readonly additionalProperties?: unknown;
  readonly enum?: readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly description?: string;
}

interface Content {
  readonly content?: Readonly<Record<string, { readonly schema?: Schema }>>;
}

interface Operation {
  readonly summary: string;
  readonly parameters: readonly { readonly name: string; readonly in: string }[];
  readonly requestBody?: Content;
  readonly responses: Readonly<Record<string, Content>>;
}

interface OpenApi {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
}

export function httpPage(): string {
  const { paths, components } = openapi(routes) as OpenApi;
  const calls = Object.entries(paths).flatMap(([path, operations]) =>
    Object.entries(operations).map(([method, { summary, parameters, requestBody, responses }]) => {
      const query = parameters.filter((each) => each.in === 'query').map(({ name }) => name);
      const route = code(`${method.toUpperCase()} ${path}`);
      const [body, response] = [requestBody, responses['200']].map(jsonOf);
      const parts = [route, query.length > 0 && code(`?${query.join('&')}`), body];
      const call = parts.filter(Boolean).join(' ');
      return `- ${call}${response ? ` → ${response}` : ''}: ${prose(summary)}`;
    }),
  );
  const shapes = Object.entries(components.schemas).map(([name, schema]) =>
    `- ${code(`${name} ${shapeOf(schema)}`)} ${prose(schema.description ?? '')}`.trim(),
  );
  return page('HTTP routes', 'the OpenAPI document', [
    'Every server and proxy serves these routes, and their exact types at `/v1/openapi.json`. [HTTP](../http.md) has\n' +
      'examples, headers and the encoding of keys and values. A line has the route, its query, its body, and after → its response.\n' +
      'A field `served` is a `Served`.',
    calls.join('\n'),
    '## Bodies',
    shapes.join('\n'),
  ]);
}

function jsonOf(part: Content | undefined): string {
  const schema = part?.content?.['application/json']?.schema;
  return schema === undefined ? '' : code(shapeOf(schema) || '{…}');
}

/** The names of the fields; empty for a scalar or an object without described fields. */
function shapeOf(schema: Schema): string {
  const { $ref, type, items, properties = {}, additionalProperties, anyOf, enum: words } = schema;
  if (anyOf?.[0] !== undefined) return shapeOf(anyOf[0]);
  if ($ref !== undefined) return $ref.slice($ref.lastIndexOf('/') + 1);
  if (words !== undefined) return words.join('|');
  if (type === 'array') return `[${(items && shapeOf(items)) || '…'}]`;
  if (type !== 'object' || additionalProperties) return '';
  const fields = Object.entries(properties).map(([name, field]) => {
    const shape = shapeOf(field);
    return shape === '' || shape === 'Served' ? name : `${name}: ${shape}`;
  });
  return `{${fields.join(' ')}}`;
}
