import { Etcd, etcdVersion } from '../systems/etcd.js';
import { Keychaindb } from '../systems/keychaindb.js';
import { alternate, type Row } from '../trials/comparison.js';
import { type Found, micros, ratio } from '../trials/report.js';
import type { Settings } from '../trials/settings.js';
import { fill, kept, released } from './contenders.js';
import { loadsOf } from './server-loads.js';

/** Three servers through our own API, beside three members of etcd through theirs. */
export async function* servers(settings: Settings): AsyncGenerator<Found> {
  const version = etcdVersion();
  if (version === undefined) throw new Error('there is no etcd to compare with');
  const own = await kept(Keychaindb.start({ execPath: settings.node, servers: 3 }));
  const etcd = await kept(Etcd.start());
  await fill(own.proxy, settings);
  await fill(etcd.leader, settings);
  const head = await own.head();
  const all: Compared[] = [];
  for (const { name, run, ofEtcd = run } of [
    ...Object.values(loadsOf('writes', settings)),
    ...Object.values(loadsOf('reads', settings)),
  ]) {
    settings.say(name);
    const cases = [
      { name: 'all', isPeer: false, run: () => run(own.proxy) },
      ...(name.includes('writes') ? [{ name: 'head', isPeer: false, run: () => run(head) }] : []),
      { name: 'etcd: leader', isPeer: true, run: () => ofEtcd(etcd.leader) },
      { name: 'etcd: all', isPeer: true, run: () => ofEtcd(etcd.all) },
    ];
    all.push({ name, rows: await alternate(cases, settings, settings.say) });
  }
  yield throughput(all, version);
  await released(own);
  await released(etcd);
}

interface Compared {
  readonly name: string;
  readonly rows: readonly Row[];
}

function throughput(all: readonly Compared[], version: string): Found {
  const lines = all.flatMap(({ name, rows }) => {
    const fastestFirst = rows.toSorted((a, b) => b.perSecond - a.perSecond);
    const ours = fastestFirst.find((row) => !row.name.startsWith('etcd'));
    const peer = fastestFirst.find((row) => row.name.startsWith('etcd'));
    return ours === undefined || peer === undefined ? [] : [{ name, ours, peer, spread: rows[0] }];
  });
  return {
    title: `Three servers beside etcd ${version}`,
    header: [
      '',
      'ours',
      'etcd',
      'ours to etcd',
      'least, most',
      'at all servers',
      'CPU, ours',
      'CPU, etcd',
    ],
    rows: lines.map(({ name, ours, peer, spread }) => [
      name,
      `${Math.round(ours.perSecond)}/s`,
      `${Math.round(peer.perSecond)}/s`,
      ratio(ours.throughputRatio),
      ours.ratios === undefined ? '' : ours.ratios.map(ratio).join(', '),
      ratio(spread?.throughputRatio),
      micros(ours.cpuMicros),
      micros(peer.cpuMicros),
    ]),
    notes: [
      'Each system counts with its faster way: all requests at the head or leader, or spread over all servers.',
    ],
    data: lines,
  };
}
