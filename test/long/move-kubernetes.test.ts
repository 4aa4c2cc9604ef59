import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { Balancer } from '../../tools/lab/move/balancer.js';
import { Pair } from '../../tools/lab/move/pair.js';
import { etcdVersion, filesOf } from '../../tools/lab/processes/command-lines.js';
import { ControlPlane } from '../../tools/lab/programs/control-plane.js';
import { KubernetesAudit } from '../../tools/lab/programs/kubernetes-audit.js';
import { needs, programPath } from '../support/programs.js';

/** Of each store. MEMBERS=3 needs two idle cores. */
const members = Number(process.env['MEMBERS'] ?? 1);
const maps = '/api/v1/namespaces/default/configmaps';

interface Counter {
  readonly data: { readonly count: string };
}

async function startApiServer(
  pair: Pair,
  { address }: Balancer,
  name: string,
): Promise<ControlPlane> {
  const plane = await ControlPlane.create({
    dir: join(pair.ours.dir, name),
    urls: [`https://${address}`],
    tls: filesOf(pair.ours, 'app'),
    pathOf: programPath,
    // Its default. The restore must be done before etcd compacts the revision of the snapshot.
    flags: { 'kube-apiserver': { 'etcd-compaction-interval': '5m' } },
  });
  await plane.startApiServer();
  return plane;
}

t.test(
  'two API servers move there and back without a restart',
  needs('etcd', 'haproxy', 'kube-apiserver'),
  async (t) => {
    const pair = await Pair.start({ count: members, isSecure: true, etcdFlags: [progressFlag()] });
    t.teardown(() => pair.stop());
    const balancer = await Balancer.start(pair, programPath('haproxy'));
    t.teardown(() => balancer.program.stop());
    const planes = [
      await startApiServer(pair, balancer, 'a'),
      await startApiServer(pair, balancer, 'b'),
    ] as const;
    t.teardown(() => Promise.all(planes.map((plane) => plane.stop())));
    await planes[0].call(maps, 'POST', { metadata: { name: 'counter' }, data: { count: '0' } });

    let failure = '';
    const counts: number[] = [];
    let [lastAt, pauseMs, isDone] = [performance.now(), 0, false];
    const increment = async (plane: ControlPlane): Promise<void> => {
      const found = await plane.call<Counter>(`${maps}/counter`);
      const count = Number(found.data.count) + 1;
      await plane.call(`${maps}/counter`, 'PUT', { ...found, data: { count: `${count}` } });
      counts.push(count);
      pauseMs = Math.max(pauseMs, performance.now() - lastAt);
      lastAt = performance.now();
    };
    const writers = planes.map(async (plane) => {
      for (; !isDone; await setTimeout(100))
        await increment(plane).catch((error) => {
          failure = `${error}`;
        });
    });
    const work = async (): Promise<void> => {
      const wanted = counts.length + 40;
      await until('more increments', () => counts.length >= wanted);
    };
    await new KubernetesAudit(planes[1])
      .during(() => balancer.moveThereAndBack(work))
      .finally(() => {
        isDone = true;
        t.comment(pair.transcript, balancer.program.log, `last failure: ${failure}`);
      });
    await Promise.all(writers);
    t.equal(new Set(counts).size, counts.length, `none of ${counts.length} increments is lost`);
    t.comment(`the longest pause is ${Math.round(pauseMs)} ms`);
    for (const name of ['a', 'b']) {
      const log = readFileSync(join(pair.ours.dir, name, 'kube-apiserver.log'), 'utf8');
      // The compactor watches a key that does not exist yet, and asks for no progress.
      t.same(
        log
          .match(/^(?!.* compact\.go:).*(has been compacted|too old resource version).*/gm)
          ?.slice(0, 3),
        undefined,
        'no watch has to list again',
      );
    }
  },
);

/** kubeadm sets this flag. */
function progressFlag(): string {
  return `--${/^3\.[45]\./.test(etcdVersion() ?? '') ? 'experimental-' : ''}watch-progress-notify-interval=1s`;
}
