import type { Endpoint, Listener } from '../../net/http/endpoint.js';
import type { FlagsOf } from '../flags/command.js';
import { isPlain } from '../flags/flag-input.js';
import type { extraListenFlags } from '../flags/role-flags.js';

export type ExtraListenFlags = FlagsOf<typeof extraListenFlags>;

const metricsFlag = '--listen-metrics-urls';

/**
 * Serves clients at --listen and --extra-listen, and monitors at --listen-metrics-urls.
 * @param listen `isPlain`: without the TLS of the clients
 */
export async function listenForClients(
  whole: Endpoint,
  flags: ExtraListenFlags,
  listen: (endpoint: Endpoint, isPlain?: boolean) => Promise<Listener>,
): Promise<Listener> {
  const { extraListen = [], listenMetricsUrls = [], https = [], httpApi } = flags;
  const routes = whole.http?.routes.filter(({ isHealth, isPublic }) => isHealth || isPublic) ?? [];
  const endpoint = httpApi === false ? { ...whole, http: { routes } } : whole;
  const main = await listen(endpoint, isPlain(flags, endpoint.flag));
  const all = [main];
  const flag = '--extra-listen';
  for (const address of extraListen)
    all.push(await listen({ ...endpoint, address, flag }, isPlain(flags, flag, address)));
  const monitors = {
    ...endpoint,
    flag: metricsFlag,
    methods: [],
    http: { routes },
  };
  for (const address of listenMetricsUrls)
    all.push(await listen({ ...monitors, address }, !https.includes(metricsFlag)));
  return {
    ...main,
    serving: (isServing) => {
      for (const listener of all) listener.serving(isServing);
    },
    close: async () => void (await Promise.all(all.map((listener) => listener.close()))),
  };
}
