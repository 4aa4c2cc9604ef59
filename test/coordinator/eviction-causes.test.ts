import t, { type Test } from 'tap';
import { causes, type Verdict } from '../../src/coordinator/detector/evictions.js';
import { stuckMsMax } from '../../src/coordinator/detector/limits.js';
import { LinkSymptom, MemberState, type View } from '../../src/gen/keychaindb/v1/coordinator.js';
import { view } from '../support/views.js';
import { PlayedChain } from './played-chain.js';

/* R13, R10: a scenario provokes each cause of an eviction. The log, the metric and `status` must name it. */

const { JOINING, SERVING, SYNCING, WAITING } = MemberState;

interface Scenario {
  readonly story: string;
  /** By default a, b and c serve, and a write needs two of them. */
  readonly chain?: Partial<View>;
  readonly provoke: (chain: PlayedChain) => Promise<void> | void;
  readonly evicts: string;
  readonly evidence: RegExp;
  /** The state of the member when all nodes are well again; by default SERVING. */
  readonly returnsAs?: MemberState;
}

const scenarios: Readonly<Record<Verdict['cause'], Scenario>> = {
  restarted: {
    story: 'a new process of a member is heard',
    provoke: (chain) => chain.node('c').restart(),
    evicts: 'c',
    evidence: /^it has started again$/,
  },
  refused: {
    story: 'a member is killed',
    provoke: (chain) => chain.node('a').kill(),
    evicts: 'a',
    evidence: /^its process is gone: a:1 refuses connections$/,
  },
  silent: {
    story: 'a member is frozen',
    provoke(chain) {
      chain.node('b').process = 'frozen';
    },
    evicts: 'b',
    evidence: /^silent for 7\d\d ms, and the limit is 700 \(--detection-ms\)$/,
  },
  'late-join': {
    story: 'the disk of a JOINING member holds up commits',
    async provoke(chain) {
      chain.node('c').restart();
      await chain.reaches('c', JOINING);
      chain.node('c').says = { stuckMs: 1_000 };
      chain.node('b').says = { report: undefined };
      chain.node('b').vitals = { stalledMs: 1_000 };
    },
    evicts: 'c',
    evidence: /^commits have waited for it for \d+ ms$/,
  },
  idle: {
    story: 'a member does not activate the view',
    provoke(chain) {
      chain.node('b').says = { activeEpoch: 4 };
    },
    evicts: 'b',
    evidence: /^it has not begun epoch 5 for \d+ ms, and another member has$/,
  },
  'bad-link': {
    story: 'the links of a member lose large packets',
    provoke(chain) {
      const loss = { symptom: LinkSymptom.LOSES_LARGE, symptomMs: 5_000, proofMs: 0 };
      chain.node('a').vitals = { links: { peers: [...'bc'].map((peer) => ({ peer, ...loss })) } };
    },
    evicts: 'a',
    evidence: /^its link to b does not carry writes, and its link to c does not carry writes$/,
  },
  severed: {
    story: 'a member reaches only the coordinator',
    provoke(chain) {
      chain.node('b').says = { silentPeers: ['a', 'c'] };
      for (const id of 'ac') chain.node(id).says = { silentPeers: ['b'] };
    },
    evicts: 'b',
    evidence: /^it is cut off from a and c, though the leader hears it$/,
  },
  stuck: {
    story: 'the disk of one of two members hangs',
    chain: view(5, 'a b'),
    provoke(chain) {
      chain.node('a').says = { stuckMs: stuckMsMax };
      chain.node('a').vitals = { syncMs: stuckMsMax };
    },
    evicts: 'a',
    evidence: /^its disk has synced nothing for 10000 ms$/,
  },
  slow: {
    story: 'a member syncs much more slowly than the others',
    provoke(chain) {
      chain.node('b').vitals = { syncMs: 300, syncPeakMs: 300 };
    },
    evicts: 'b',
    evidence: /^disk: it needs 300 ms, and the others at most 1 \(--slow-member-ms\)$/,
  },
  full: {
    story: 'the disk of one member fills up',
    provoke(chain) {
      chain.node('a').vitals = { diskFreeBytes: 40 * 2 ** 20, diskRoomBytes: 0 };
    },
    evicts: 'a',
    evidence: /^its disk has only 40 MiB free$/,
  },
  damaged: {
    story: 'a member finds a damaged record',
    provoke(chain) {
      chain.node('b').says = { damage: 'the record of a secret key has a wrong checksum' };
    },
    evicts: 'b',
    evidence: /^its store has failed a check$/,
  },
  unready: {
    story: 'a SYNCING member loses all its sources',
    async provoke(chain) {
      chain.node('c').restart();
      await chain.reaches('c', SYNCING);
      for (const id of 'ab') chain.node(id).process = 'frozen';
    },
    evicts: 'c',
    evidence: /^no serving node is heard that could feed it$/,
  },
  surplus: {
    story: 'the member returns that a spare has replaced',
    chain: { ...view(5, 'a b c', 's~spare'), length: 3 },
    async provoke(chain) {
      chain.node('c').kill();
      await chain.reaches('s', SERVING);
      chain.node('c').restart();
    },
    evicts: 's',
    evidence: /^a spare, and the chain has its length of 3$/,
    returnsAs: WAITING,
  },
  'shorter-log': {
    story: 'after a power cut, the store that has forgotten an entry boots first',
    async provoke(chain) {
      for (const id of 'abc') chain.node(id).process = 'frozen';
      await chain.untilSilent('a', 1);
      chain.node('a').restart();
      await chain.reaches('a', SERVING);
      chain.node('b').says = { last: { generation: 1, index: 2 } };
      chain.node('b').restart();
    },
    evicts: 'a',
    evidence: /^the log of a ends with entry 1, and that of b with 2$/,
  },
  blocked: {
    story: 'the last member of a short view lets no eligible store join',
    chain: view(5, 'a b'),
    provoke(chain) {
      chain.node('a').says = { activeEpoch: 5, report: undefined };
      chain.node('b').restart();
    },
    evicts: 'a',
    evidence: /^b could not join, and too few others can: the chain goes on from b$/,
  },
};

/** The series of keychaindb_evictions_total, by cause. */
async function countsOf(chain: PlayedChain): Promise<Record<string, number>> {
  const series = /^keychaindb_evictions_total\{cause="([^"]+)".*\} (\d+)$/gm;
  const found = [...(await chain.metrics()).matchAll(series)];
  return Object.fromEntries(found.map(([, cause, value]) => [cause, Number(value)]));
}

async function isReported(t: Test, chain: PlayedChain, cause: Verdict['cause']): Promise<void> {
  const { evicts, evidence } = scenarios[cause];
  const { evictions } = chain.status();
  const shown = evictions.filter((eviction) => eviction.cause === cause);
  t.same(
    shown.map(({ id }) => id),
    [evicts],
    'status names the member',
  );
  t.match(shown[0], { evidence, at: /^\d{4}-.*Z$/ }, 'status gives the evidence and the time');
  t.equal(evictions.at(-1), shown[0], 'nobody is evicted after it');

  const lines = chain.lines.filter((line) => line.cause === cause);
  t.equal(lines.length, 1, 'one line of the log has the cause as a field');
  const [change = '', why] = lines[0]?.msg.split('; ') ?? [];
  t.match(change, new RegExp(`^epoch ${shown[0]?.epoch}: .*\\b${evicts} [A-Z]+ → `));
  t.equal(why, `evicted (${cause}): ${shown[0]?.evidence}`, 'the log says the same as status');

  const count = (each: string) => evictions.filter((eviction) => eviction.cause === each).length;
  const counts = Object.fromEntries(causes.map((each) => [each, count(each)]));
  t.strictSame(await countsOf(chain), counts, 'the metric counts the same as status');
}

for (const cause of causes) {
  const { story, chain: differences, provoke, evicts, returnsAs = SERVING } = scenarios[cause];
  t.test(`${cause}: ${story}`, async (t) => {
    const servers = { ofServers: true, minCopies: 2 };
    const chain = await PlayedChain.start({ ...view(5, 'a b c'), ...servers, ...differences });
    t.teardown(() => chain.close());
    await provoke(chain);
    const isEvicted = (): boolean => chain.status().evictions.some((e) => e.cause === cause);
    await chain.until(`a member is evicted (${cause})`, isEvicted);
    await isReported(t, chain, cause);

    chain.heal();
    await chain.reaches(evicts, returnsAs);
    await isReported(t, chain, cause);
  });
}
