import { json, type Route, text } from '../../../net/http/route.js';
import type { ClusterVerbs } from '../../../rpc/retry/cluster-verbs.js';
import { EtcdCall, type EtcdContext } from '../call.js';
import { toEtcdError } from '../errors.js';
import { spaceOfHead } from '../maintenance.js';
import { newestRevision } from '../revision.js';

/** Resolves with the reason why the check fails; '' if it passes. */
type Check = () => Promise<string>;

/** Milliseconds that a coordinator may take to say what it knows of a store. */
const askMs = 500;

/**
 * etcd's /health, and the single checks below /livez and /readyz.
 * @param node the id of this server's node; undefined at a separate proxy
 * @param whyUnready '' if this server has its copy and its vote, and at a separate proxy
 */
export function etcdHealthRoutes(
  context: EtcdContext,
  coordinators: Pick<ClusterVerbs, 'chainStatus'>,
  node: string | undefined,
  whyUnready: () => string,
): readonly Route[] {
  const read = (local: boolean): Promise<string> =>
    newestRevision(new EtcdCall(context), { local }).then(
      () => '',
      (thrown: unknown) => toEtcdError(thrown).message,
    );
  // The server may be evicted while the read waits.
  const strongRead: Check = async () => whyUnready() || (await read(false)) || whyUnready();
  const damage: Check = async () => {
    const { nodes = [] } = (await coordinators.chainStatus(askMs).catch(() => undefined)) ?? {};
    // Anybody may ask, and the finding may name a key.
    const isDamaged = nodes.some(({ id, damage, outlier }) => damage && (outlier || id) === node);
    return isDamaged ? 'the store is damaged: see `keychaindb status`' : '';
  };
  const checks: Readonly<Record<string, Check>> = {
    '/livez/serializable_read': () => read(true),
    '/readyz/serializable_read': () => read(true),
    '/readyz/linearizable_read': strongRead,
    '/readyz/data_corruption': damage,
    '/readyz/non_learner': async () => whyUnready(),
  };
  const health: Route['run'] = async (_, { query }) => {
    const asked = new URLSearchParams(query);
    // Liveness probes ask with this parameter, and must not kill a server that catches up or is full.
    const isLiveness = asked.get('serializable') === 'true';
    const [failed, space] = await Promise.all([
      isLiveness ? read(true) : strongRead(),
      isLiveness || asked.getAll('exclude').includes('NOSPACE')
        ? undefined
        : spaceOfHead({ coordinators }),
    ]);
    const reason = space?.alarms.length ? 'ALARM NOSPACE' : failed && `RANGE ERROR:${failed}`;
    return {
      ...json(JSON.stringify({ health: String(!reason), reason })),
      status: reason ? 503 : 200,
    };
  };
  return [
    { method: 'GET', path: '/health', isHealth: true, run: health },
    ...Object.entries(checks).map(([path, check]) => checkRoute(path, check)),
  ];
}

function checkRoute(path: string, check: Check): Route {
  const name = path.slice(path.lastIndexOf('/') + 1);
  const run: Route['run'] = async (_, { query }) => {
    const failed = await check();
    if (failed !== '') return text(503, `[-]${name} failed: ${failed}\n`);
    return text(200, new URLSearchParams(query).has('verbose') ? `[+]${name} ok\nok\n` : 'ok\n');
  };
  return { method: 'GET', path, isHealth: true, run };
}
