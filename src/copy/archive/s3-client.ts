import { Agent as HttpAgent } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import { BlockList, isIP } from 'node:net';
import { S3Client } from '@aws-sdk/client-s3';
import { loadSharedConfigFiles } from '@smithy/core/config';
import { NodeHttpHandler } from '@smithy/node-http-handler';
import { KeychainError } from '../../base/errors.js';
import { readTextFile } from '../../base/text-file.js';

/* The settings of the AWS command line that its JavaScript SDK ignores: the CA bundle, proxies and the addressing style. */

/**
 * Reads the SDK's files again, so a new client has renewed credentials. Rejects with BAD_REQUEST.
 * @param refusesPathStyle the endpoint has said so
 */
export async function newS3Client(refusesPathStyle: boolean): Promise<S3Client> {
  const { env } = process;
  const { configFile } = await loadSharedConfigFiles({ ignoreCache: true });
  const profile = configFile[env['AWS_PROFILE'] || 'default'] ?? {};
  const endpoint = env['AWS_ENDPOINT_URL_S3'] || env['AWS_ENDPOINT_URL'];
  const anyRegion = endpoint && !env['AWS_PROFILE'] ? 'us-east-1' : '';
  const region = env['AWS_REGION'] || env['AWS_DEFAULT_REGION'] || anyRegion;
  const style = env['AWS_S3_ADDRESSING_STYLE'] || profile['s3.addressing_style'] || 'auto';
  if (!['auto', 'path', 'virtual'].includes(style)) {
    const message = `the S3 addressing style is auto, path or virtual, not ${style}: correct AWS_S3_ADDRESSING_STYLE or addressing_style`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  const bundle = env['AWS_CA_BUNDLE'] || profile['ca_bundle'];
  const requestHandler = new RoutingHandler(
    bundle ? readTextFile(bundle, `the CA bundle ${bundle}`) : undefined,
  );
  const config = {
    ...(region !== '' && { region }),
    ignoreCache: true,
    // A server of one's own seldom has a DNS name for each bucket.
    forcePathStyle: style === 'auto' ? Boolean(endpoint) && !refusesPathStyle : style === 'path',
    requestHandler,
    // Many compatible stores reject the newer checksum headers. Each object has a check of its own.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
  } as const;
  return new S3Client(config);
}

type Handle = NodeHttpHandler['handle'];

/** Sends each request directly or through the proxy, by its host: the SDK also calls STS with this handler. */
class RoutingHandler {
  readonly #ca: string | undefined;
  /** By the URL of the proxy. */
  readonly #handlers = new Map<string | undefined, NodeHttpHandler>();

  constructor(ca: string | undefined) {
    this.#ca = ca;
  }

  handle(...[request, options]: Parameters<Handle>): ReturnType<Handle> {
    const isSecure = request.protocol === 'https:';
    const host = request.hostname.replace(/^\[|\]$/g, '');
    const port = request.port ?? (isSecure ? 443 : 80);
    const proxy = proxyFor({ isSecure, host, port }, process.env);
    const handler = this.#handlers.get(proxy) ?? handlerFor(proxy, this.#ca);
    this.#handlers.set(proxy, handler);
    return handler.handle(request, options);
  }

  destroy(): void {
    for (const handler of this.#handlers.values()) handler.destroy();
  }
}

function handlerFor(proxy: string | undefined, ca: string | undefined): NodeHttpHandler {
  const options = { keepAlive: true, ca, proxyEnv: { HTTP_PROXY: proxy, HTTPS_PROXY: proxy } };
  const agents = { httpAgent: new HttpAgent(options), httpsAgent: new HttpsAgent(options) };
  // Node has no option for the CA of a proxy that speaks TLS itself.
  for (const agent of Object.values(agents)) {
    for (const key of Object.getOwnPropertySymbols(agent))
      Object.assign(Reflect.get(agent, key)?.proxyConnectionOptions ?? {}, { ca });
  }
  return new NodeHttpHandler(agents);
}

/** The URL of the proxy; undefined for this machine, and for the domains, addresses and networks in NO_PROXY. */
export function proxyFor(
  {
    isSecure,
    host,
    port,
  }: { readonly isSecure: boolean; readonly host: string; readonly port: number },
  env: NodeJS.ProcessEnv,
): string | undefined {
  const variable = (name: string): string => env[name.toLowerCase()] || env[name] || '';
  const proxy = variable(isSecure ? 'HTTPS_PROXY' : 'HTTP_PROXY');
  const rules = `127.0.0.0/8,::1,${variable('NO_PROXY')}`.toLowerCase().split(/[\s,]+/);
  const matches = (rule: string): boolean => {
    if (rule.includes('/')) return isInNetwork(host, rule);
    const domain = rule.replace(/^(\*?\.)?/, '.');
    return rule === '*' || [`.${host}`, `.${host}:${port}`].some((name) => name.endsWith(domain));
  };
  if (proxy === '' || host === 'localhost' || rules.filter(Boolean).some(matches)) return undefined;
  // Node would bypass a proxy with any other scheme.
  return proxy.replace(/^(\w+:\/\/)?/, /^https:/i.test(proxy) ? 'https://' : 'http://');
}

function isInNetwork(host: string, network: string): boolean {
  const [address = '', bits] = network.split('/');
  const [family, bitsMax] = isIP(host) === 4 ? (['ipv4', 32] as const) : (['ipv6', 128] as const);
  if (isIP(host) === 0 || isIP(host) !== isIP(address) || !(Number(bits) <= bitsMax)) return false;
  const list = new BlockList();
  list.addSubnet(address, Number(bits), family);
  return list.check(host, family);
}
