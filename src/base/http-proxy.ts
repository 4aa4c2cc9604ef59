/**
 * Options of a gRPC channel. By default grpc-js sends every call through the proxy in `https_proxy` or `http_proxy`, even to the loopback
 * address. Docker and /etc/environment set these for the internet, not for a cluster. Only `grpc_proxy` asks for a proxy for gRPC.
 */
export const withoutHttpProxy = {
  'grpc.enable_http_proxy': process.env['grpc_proxy'] ? 1 : 0,
} as const;

/** The same for a library that takes no options for its channel. Only grpc-js reads this variable, so S3 keeps its proxy. */
export function bypassHttpProxy(url: string): void {
  if (process.env['grpc_proxy']) return;
  const { hostname } = new URL(url.includes('://') ? url : `http://${url}`);
  const hosts = [process.env['no_grpc_proxy'], hostname.replace(/^\[|\]$/g, '')];
  process.env['no_grpc_proxy'] = hosts.filter(Boolean).join();
}
