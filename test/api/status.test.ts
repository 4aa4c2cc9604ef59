import { readFileSync } from 'node:fs';
import t from 'tap';
import { type StatusReport, statusReport } from '../../src/api/status/report.js';
import { silentGroup, storedStatus } from '../../src/api/status/stored.js';
import { statusScreen } from '../../src/cmd/verbs/status-screen.js';
import { emptyRegistry } from '../../src/coordinator/registry/registry-state.js';
import {
  type CoordinatorStatus,
  LinkSymptom,
  type Member,
  MemberState,
  type NodeStatus,
  NodeVitals,
  type ProcessHealth,
  type RefusedProcess,
  Standing,
  type View,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import { statusPage, withProblemTable } from '../../tools/docs/problems.js';
import { memberOf, view, viewOf } from '../support/views.js';

const node = (id: string, more: Partial<NodeStatus> = {}): NodeStatus => ({
  ...{ id, incarnation: 1, silentMs: 20, activeEpoch: 7, revision: 12, index: 12 },
  ...{ watermark: 12, lag: 0 },
  ...{ stagedKeys: 0, readLeaseMs: 800, bootWaitMs: 0, silentPeers: [], version: '0.1.0' },
  ...{ damage: '', outlier: '', comparedIndex: 9 },
  ...{ stuckMs: 0, idleMs: 0 },
  ...more,
});

const coordinator = (id: string, more: Partial<CoordinatorStatus> = {}): CoordinatorStatus => ({
  neverJoined: [],
  ...{ id, address: `${id}:1`, learner: false, answered: true, role: 'follower', term: 4 },
  ...{ leader: 'c1', commit: 9, applied: 9, last: 9, first: 1, snapshot: 0, lag: 0 },
  version: '0.1.0',
  ...more,
});

function reportOf(
  members: readonly Member[],
  nodes: readonly NodeStatus[],
  coordinators: readonly CoordinatorStatus[] = ['c1', 'c2', 'c3'].map((id) => coordinator(id)),
  leader = 'c1',
  refused: readonly RefusedProcess[] = [],
  length = 0,
): StatusReport {
  const inChain: readonly MemberState[] = [
    ...[MemberState.SERVING, MemberState.LASTSRV, MemberState.JOINING, MemberState.SYNCING],
  ];
  const isMember = ({ state }: Member): boolean => inChain.includes(state);
  const view = {
    ...viewOf(7, []),
    length,
    members: members.filter(isMember),
    others: members.filter((m) => !isMember(m)),
  };
  return statusReport(
    { view, nodes, refused, strangers: [], evictions: [] },
    { members: {}, leader, term: 4, coordinators, heard: [] },
  );
}

const serving = (id: string): Member => memberOf(id, MemberState.SERVING);
const problemsOf = ({ problems }: StatusReport): readonly string[] =>
  problems.map(({ kind, id }) => `${kind} ${id}`.trim());

t.test('a whole cluster is healthy, and each member has its place', async (t) => {
  const report = reportOf(
    ['a', 'b', 'c'].map(serving),
    ['a', 'b', 'c'].map((id) => node(id)),
  );
  t.equal(report.healthy, true);
  t.same(
    report.nodes.map(({ id, role }) => `${id} ${role}`),
    ['a head', 'b middle', 'c tail'],
  );
  t.match(report.nodes[0], {
    revision: '12',
    watermark: '12',
    lag: 0,
    readLeaseMs: 800,
    version: '0.1.0',
  });
});

t.test('each thing that is wrong is named, with what mends it', async (t) => {
  const two = ['a', 'b'].map(serving);
  const heard = ['a', 'b'].map((id) => node(id));
  const newer = {
    ...{ process: 'node d', version: '2.0' },
    ...{ message: 'node d speaks protocol 2.0', remedy: 'upgrade coordinator c1' },
  };
  const cases: readonly (readonly [string, StatusReport])[] = [
    ['no-chain', reportOf([], [])],
    ['node-silent c', reportOf([...two, memberOf('c', MemberState.OFFLINE)], heard)],
    ['node-silent b', reportOf(two, [node('a')])],
    ['node-waiting c', reportOf([...two, memberOf('c', MemberState.WAITING)], heard)],
    ['node-joining c', reportOf([...two, memberOf('c', MemberState.SYNCING)], heard)],
    ['peers-apart a', reportOf(two, [node('a', { silentPeers: ['b'] }), node('b')])],
    ['node-idle a', reportOf(two, [node('a', { activeEpoch: 6, idleMs: 501 }), node('b')])],
    ['disk-stuck b', reportOf(two, [node('a'), node('b', { stuckMs: 2_001 })])],
    ['last-serving a', reportOf([memberOf('a', MemberState.LASTSRV)], [])],
    ['no-leader', reportOf(two, heard, undefined, '')],
    ['version-unknown node d', reportOf(two, heard, undefined, 'c1', [newer])],
    [
      'coordinator-silent c2',
      reportOf(two, heard, [
        coordinator('c1'),
        coordinator('c2', { answered: false }),
        coordinator('c3'),
      ]),
    ],
    [
      'coordinator-learning c4',
      reportOf(two, heard, [
        ...['c1', 'c2', 'c3'].map((id) => coordinator(id)),
        coordinator('c4', { learner: true }),
      ]),
    ],
    [
      'coordinator-behind c2',
      reportOf(two, heard, [
        coordinator('c1'),
        coordinator('c2', { lag: 1_001 }),
        coordinator('c3'),
      ]),
    ],
    ['coordinators-few', reportOf(two, heard, [coordinator('c1'), coordinator('c2')])],
  ];
  for (const [wanted, report] of cases) {
    t.same(problemsOf(report), [wanted]);
    t.equal(report.healthy, false);
    for (const { message, command } of report.problems)
      t.ok(message !== '' && command !== '', wanted);
  }
});

t.test('while the newest view is taken up, and a disk syncs, nothing is wrong', async (t) => {
  const busy = { activeEpoch: 6, idleMs: 500, stuckMs: 2_000 };
  t.equal(reportOf(['a', 'b'].map(serving), [node('a', busy), node('b')]).healthy, true);
});

t.test(
  'the way out of a chain without serving nodes names the nodes that it would give up',
  async (t) => {
    const gone = ['a', 'b'].map((id) => memberOf(id, MemberState.LASTSRV));
    const { problems } = reportOf([...gone, memberOf('c', MemberState.WAITING)], []);
    t.same(
      problems.map(({ kind, id }) => `${kind} ${id}`),
      ['last-serving a', 'last-serving b', 'node-waiting c'],
    );
    t.match(problems[0]?.command, /^start a again/);
    t.match(problems[0]?.command, 'if the data of a and b is lost for good');
  },
);

t.test('a copy that may not fit is a warning, before and after a disk is replaced', async (t) => {
  const gibibyte = 2 ** 30;
  const withDisk = (id: string, total: number, files: number): NodeStatus => {
    const [diskTotalBytes, fileBytes] = [total * gibibyte, files * gibibyte];
    const diskFreeBytes = diskTotalBytes - fileBytes;
    const disk = { diskTotalBytes, diskFreeBytes, diskRoomBytes: diskFreeBytes - 2 * gibibyte };
    const vitals = { ...NodeVitals.decode(Uint8Array.of()), ...disk, fileBytes };
    return node(id, { vitals: { ...vitals, dataBytes: 4 * fileBytes } });
  };
  const warned = (members: readonly Member[], ...nodes: readonly NodeStatus[]) =>
    problemsOf(reportOf(members, nodes)).filter((each) => each.startsWith('copy-too-large'));
  const two = ['a', 'b'].map(serving);
  t.same(warned(two, withDisk('a', 100, 75), withDisk('b', 100, 76)), ['copy-too-large b']);
  const joining = [serving('a'), memberOf('b', MemberState.SYNCING)];
  t.same(warned(joining, withDisk('a', 100, 40), withDisk('b', 53, 1)), ['copy-too-large b']);
  t.same(warned(joining, withDisk('a', 100, 40), withDisk('b', 55, 30)), []);
});

t.test('a node whose disk is not mounted is shown once, and asked for its disk', async (t) => {
  const had = { ...memberOf('a', MemberState.LASTSRV), storeId: new Uint8Array([1]) };
  const runs = {
    ...memberOf('a', MemberState.WAITING),
    storeId: new Uint8Array([2]),
    incarnation: 2,
  };
  const { nodes, problems } = reportOf([had, runs], [node('a', { incarnation: 2, index: 0 })]);
  t.same(
    nodes.map(({ id, state }) => `${id} ${state}`),
    ['a LASTSRV'],
  );
  t.match(problems, [
    { kind: 'last-serving', id: 'a', message: /empty --data-dir.*is its disk mounted/ },
  ]);
  t.equal(problems.length, 1);
  const returned = { ...runs, storeId: had.storeId };
  t.equal(reportOf([had, returned], [node('a', { incarnation: 2 })]).nodes.length, 2);
});

t.test('the copies that wait are named, with how much they have', async (t) => {
  const waiting = ['b', 'c', 'd'].map((id) => memberOf(id, MemberState.WAITING));
  const heard = [node('b'), node('c'), node('d', { index: 3 })];
  const { problems } = reportOf([memberOf('a', MemberState.LASTSRV), ...waiting], heard);
  t.match(
    problems[0]?.command,
    /revision 12 \(cannot be undone\): keychaindb chain recover --lose a b$/,
  );
});

t.test('a joining node shows how much of the data it has copied', async (t) => {
  const vitals = {
    ...NodeVitals.decode(new Uint8Array(0)),
    transferShare: 0.25,
    catchUpLeftMs: 180_000,
  };
  const nodes = [node('a'), node('b', { watermark: 0, lag: 12, vitals })];
  const screen = statusScreen(reportOf([serving('a'), memberOf('b', MemberState.SYNCING)], nodes));
  t.match(screen, 'copied 25 % of the data');
  t.match(screen, '[######------------------] 25%, about 3 min left');
});

t.test('of a process that is not heard nothing is claimed', async (t) => {
  const gone = memberOf('a', MemberState.OFFLINE);
  const { nodes } = reportOf([serving('b'), gone], [node('a'), node('b')]);
  t.match(
    nodes.find(({ id }) => id === 'a'),
    { revision: null, lag: null, readLeaseMs: null },
  );
});

const day = 86_400_000;

/** A node at day 1,000, with a certificate from day 0. */
function withHealth(id: string, more: Partial<ProcessHealth>): NodeStatus {
  const limits = { connections: 0, connectionsMax: 100, heapBytes: 0, heapBytesMax: 1_000 };
  const health = { ...limits, certificateFrom: 0, certificateTo: 0, ...more };
  return node(id, { wallMs: 1_000 * day, health });
}

t.test('a process that runs out of something is named before it fails', async (t) => {
  const cases: readonly (readonly [Partial<ProcessHealth>, ...string[]])[] = [
    [{ connections: 79, heapBytes: 599, certificateTo: 1_008 * day }],
    [{ connections: 80 }, 'descriptors-low a'],
    [{ heapBytes: 601 }, 'heap-low a'],
    [{ certificateTo: 1_006 * day }, 'certificate-expiring a'],
    [{ certificateFrom: 999.5 * day, certificateTo: 1_000.5 * day }],
    [{ certificateTo: 999 * day }, 'certificate-expired a'],
    [{ hasRefusedCertificate: true }, 'certificate-refused a'],
  ];
  for (const [health, ...wanted] of cases) {
    const report = reportOf(['a', 'b'].map(serving), [withHealth('a', health), node('b')]);
    t.same(problemsOf(report), wanted, JSON.stringify(health));
  }
});

t.test('a node with an expired certificate offers no removal of the others', async (t) => {
  const members = [serving('a'), memberOf('b', MemberState.OFFLINE)];
  const advice = (certificateTo: number): string =>
    reportOf(members, [withHealth('a', { certificateTo })]).problems.at(-1)?.command ?? '';
  t.match(advice(2_000 * day), /chain remove/);
  t.notMatch(advice(999 * day), /remove/);
  t.match(advice(999 * day), /^renew the expired certificate/);
});

t.test('a server that restarts with an expired certificate offers no recovery', async (t) => {
  const ids = ['a', 'b', 'c'];
  const coordinators = ids.map((id) => coordinator(id, { answered: id === 'a' }));
  const restarted = { ...withHealth('a', { certificateTo: 999 * day }), incarnation: 2 };
  const report = reportOf(ids.map(serving), [restarted], coordinators, '');
  t.equal(problemsOf(report)[0], 'certificate-expired a');
  t.notMatch(report.problems.map(({ command }) => command).join(), /recover/);
  const former = reportOf(ids.map(serving), [{ ...restarted, silentMs: 9_000 }], coordinators, '');
  t.notMatch(problemsOf(former).join(), /certificate/, 'a process that has ended is not blamed');
});

t.test('every field and kind stands in the manual', async (t) => {
  const names = readFileSync(new URL('../../../docs/cli.md', import.meta.url), 'utf8');
  const [, section = ''] = names.split('\n## status\n');
  const report = reportOf([serving('a'), memberOf('c', MemberState.OFFLINE)], [node('a')]);
  const fields = [report, report.coordinators[0], report.problems[0]];
  for (const each of fields) {
    for (const field of Object.keys(each ?? {}))
      t.match(section, new RegExp(`\\b${field}\\b`), field);
  }
  const states = readFileSync(statusPage, 'utf8');
  t.equal(states, withProblemTable(states), 'the table of problems is current: npm run docs');
});

t.test('a damaged store is shown, with what becomes of it', async (t) => {
  const serving = ['a', 'b'].map((id) => memberOf(id, MemberState.SERVING));
  const damage = 'record o/k: its checksum is another one';
  const one = reportOf(serving, [node('a', { damage }), node('b')]);
  t.match(one.problems, [{ kind: 'store-damaged', id: 'a', passing: true, command: /^wait/ }]);
  const last = reportOf(serving.slice(0, 1), [node('a', { damage })]);
  t.match(last.problems, [{ kind: 'store-damaged', id: 'a', passing: false }]);
  t.match(last.problems[0]?.command, /^restore a backup/);
});

t.test(
  'a state that differs is shown at the node that is synced anew, not at the finder',
  async (t) => {
    const serving = ['a', 'b', 'c'].map((id) => memberOf(id, MemberState.SERVING));
    const found = { damage: 'its state differs from that of a', outlier: 'a' };
    const report = reportOf(serving, [node('a'), node('b', found), node('c')]);
    t.match(report.problems, [{ kind: 'state-differs', id: 'a', message: /^b found/ }]);
    t.match(report.nodes, [{ comparedIndex: '9' }, { outlier: 'a' }, {}]);
  },
);

t.test('a dead server is one problem, with the harmless remedy first', async (t) => {
  const server = (id: string, state: MemberState) => ({
    ...memberOf(id, state),
    address: `${id}:1`,
  });
  const report = reportOf(
    [
      server('a', MemberState.SERVING),
      server('b', MemberState.SERVING),
      server('-h', MemberState.OFFLINE),
    ],
    [node('a', { silentPeers: ['-h'] }), node('b')],
    [coordinator('a'), coordinator('b'), coordinator('h 2', { address: '-h:1', answered: false })],
    'a',
  );
  t.same(problemsOf(report), ['node-silent -h']);
  t.same(
    report.problems[0]?.steps.map(({ command, irreversible }) => [command, irreversible]),
    [
      ['', false],
      ['', true],
      ['keychaindb member remove -- -h', true],
    ],
  );
  const screen = statusScreen(report);
  t.match(screen, /^1 problem: 2 of 3 servers serve/);
  t.same(
    screen.split('\n').filter((line) => line.length > 80),
    [],
  );
});

const spare = (id: string): Member => ({ ...memberOf(id, MemberState.WAITING), spare: true });
const fed = (id: string, current = true): NodeStatus =>
  node(id, { version: '0.3.0', lag: 4, replica: { current, source: 'a' } });

t.test('a replica is shown with its source, and is a problem unless it is current', async (t) => {
  const withReplica = (heard: NodeStatus, member = spare('r')): StatusReport =>
    reportOf([serving('a'), member], [node('a'), heard]);
  const report = withReplica(fed('r'));
  t.match(report, { healthy: true, nodes: [{ replica: null }, { role: 'replica' }] });
  t.match(statusScreen(report), '1 of 1 nodes serve; 1 of 1 replicas are current');
  t.match(statusScreen(report), /replica of a +12 \(lag 4\)/);
  t.same(problemsOf(withReplica(fed('r', false))), ['replica-behind r']);
  const down = { ...spare('r'), state: MemberState.OFFLINE };
  t.match(withReplica(fed('r'), down).problems, [{ message: 'spare r is down' }]);
  const lost = reportOf([memberOf('a', MemberState.LASTSRV), spare('r')], [fed('r', false)]);
  t.same(problemsOf(lost), ['last-serving a']);
});

t.test('status knows what spares can replace: a damaged store, and no vote', async (t) => {
  const damaged = reportOf(
    [serving('a'), spare('r')],
    [node('a', { damage: 'a checksum' }), fed('r')],
  );
  t.match(damaged.problems, [{ kind: 'store-damaged', command: 'keychaindb chain length 2' }]);
  const alone = [{ ...coordinator('a'), address: 'a:1' }];
  const stepsIn = [serving('a'), { ...serving('r'), spare: true }];
  t.same(problemsOf(reportOf(stepsIn, [node('a'), node('r')], alone, 'a', [], 2)), [
    'coordinators-few',
  ]);
});

t.test('advice about length and zones leaves a cluster healthy', async (t) => {
  const adviceOf = (members: readonly Member[], length: number): readonly string[] => {
    const heard = members.map((m) => (m.spare ? fed(m.id) : node(m.id)));
    const report = reportOf(members, heard, undefined, 'c1', [], length);
    t.equal(report.healthy, true);
    return report.advice.map(({ kind, steps }) => `${kind}: ${steps[0]?.command}`);
  };
  const six = [...'abcdef'].map(serving);
  t.same(adviceOf(six, 0), ['chain-long: keychaindb chain length 5']);
  t.same(adviceOf(six, 6), []);
  t.same(adviceOf(six.slice(1), 0), []);
  t.same(adviceOf([serving('a'), spare('r')], 0), ['length-unset: keychaindb chain length 1']);
  const inZones = (zones: string): readonly Member[] =>
    [serving('a'), serving('b'), spare('r')].map((m, at) => ({ ...m, zone: zones[at] }));
  t.same(adviceOf(inZones('xxy'), 2), ['zone-shared: keychaindb chain remove b']);
  for (const zones of ['xxx', 'xyz', 'xx', '']) t.same(adviceOf(inZones(zones), 2), [], zones);
  t.same(adviceOf(inZones('xxy'), 0), [], 'a length would let the remote replica in');
  t.same(adviceOf(inZones('xyy'), 0), ['length-unset: keychaindb chain length 2']);
  const nearAndFar = [...inZones('xxy'), { ...spare('s'), zone: 'x' }];
  t.same(adviceOf(nearAndFar, 0), ['length-unset: keychaindb chain zones x']);
});

t.test('a tie is one problem, with a command for each copy', async (t) => {
  const disputing = (id: string, rival: string, standing: Standing): NodeStatus => {
    const disputes = [{ part: 'key k', standing, allies: [], rivals: [rival] }];
    return node(id, { store: { checkedAt: 86_400_000, suspicion: '', disputes } });
  };
  const members = [serving('a'), serving('b')];
  const b = disputing('b', 'a', Standing.TIED);
  const tie = reportOf(members, [disputing('a', 'b', Standing.TIED), b]);
  t.same(problemsOf(tie), ['state-tied']);
  t.match(tie.problems[0], { passing: false, message: /a differs from that of b in key k/ });
  t.same(
    tie.problems[0]?.steps.map(({ command }) => command),
    ['keychaindb chain choose a', 'keychaindb chain choose b'],
  );
  t.equal(tie.nodes[0]?.checkedAt, '1970-01-02T00:00:00.000Z');
  const chosen = reportOf(members, [disputing('a', 'b', Standing.UPHELD), b]);
  t.match(chosen.problems, [{ kind: 'state-differs', id: 'b', passing: true }]);
});

t.test('the archive is a problem after a minute of lag, or if a member has none', async (t) => {
  const archiving = (id: string, lagMs?: number): NodeStatus => {
    const shipping = lagMs && { timeline: 'ab-1', revision: 9, lagMs, gaps: 0, error: 'refused' };
    const archive = { url: '/archive', shipping: shipping || undefined };
    return node(id, { vitals: { ...NodeVitals.decode(Buffer.of()), archive } });
  };
  const withTail = (tail: NodeStatus) => reportOf(['a', 'b'].map(serving), [archiving('a'), tail]);
  t.equal(reportOf([serving('a')], [node('a')]).archive, null);
  t.same(problemsOf(withTail(archiving('b', 60_000))), []);
  const byHead = reportOf(['a', 'b'].map(serving), [archiving('a', 1), node('b')]);
  t.same(problemsOf(byHead), ['archive-unreadable b']);
  t.match(byHead.archive, { shipper: 'a', revision: '9' });
  const byNobody = reportOf([serving('a'), spare('s')], [node('a'), archiving('s')]);
  t.match(byNobody.problems.at(-1), { kind: 'archive-behind', message: /^nothing is archived/ });
  const behind = withTail(archiving('b', 61_000));
  t.match(behind, { healthy: true, problems: [{ kind: 'archive-behind', command: 'refused' }] });
  t.match(statusScreen(behind), /through revision 9, the last 61.0 s would be lost/);
});

t.test('a server from before a recovery is no stranger that needs another address', async (t) => {
  const member = memberOf('b', MemberState.OFFLINE);
  const recoveredFrom = { recoveries: [], clusterIds: [Uint8Array.of(7)] };
  const view = { ...emptyRegistry.view, others: [member], recoveredFrom };
  const strangers = [{ process: 'server b', address: member.address, cluster: '07' }];
  const { problems } = statusReport(
    { view, nodes: [], refused: [], strangers, evictions: [] },
    { members: {}, leader: '', term: 1, coordinators: [], heard: [] },
  );
  t.match(
    problems.find(({ kind }) => kind === 'stranger'),
    { id: 'b', command: /stop all such servers/ },
  );
});

t.test('status names the engine, and the nodes if they differ', async (t) => {
  const screen = (...engines: readonly (string | undefined)[]): string => {
    const nodes = engines.map((engine, i) =>
      node(`n${i}`, { vitals: { ...NodeVitals.decode(new Uint8Array()), engine } }),
    );
    const members = nodes.map(({ id }) => serving(id));
    return statusScreen(reportOf(members, nodes));
  };
  t.match(screen('RocksDB', 'RocksDB'), 'Storage engine: RocksDB.');
  t.match(screen('RocksDB', 'LevelDB', undefined), 'Storage engine: LevelDB at n1; RocksDB at n0.');
  t.notMatch(screen(undefined), 'Storage engine');
});

t.test('status says how many copies a write has, and which server may be stopped', async (t) => {
  const of = (members: string, { down = '', damaged = '' } = {}) => {
    const ids = [...'abc'];
    const others = down === '' ? [] : [memberOf(down, MemberState.OFFLINE)];
    const nodes = ids.map((id) => node(id, { damage: id === damaged ? 'a record' : '' }));
    const coordinators = ids.map((id) => coordinator(id, { answered: id !== down, leader: 'a' }));
    return statusReport(
      {
        view: { ...view(7, members), others, minCopies: 2 },
        nodes,
        refused: [],
        strangers: [],
        evictions: [],
      },
      { members: {}, leader: 'a', term: 4, coordinators, heard: [] },
    );
  };
  t.match(
    statusScreen(of('a b c')),
    'A write has 3 copies, and needs 2. You may stop any one of a, b, c.',
  );
  t.same(of('a b c~sync').copies, { count: 2, minimum: 2, mayStop: ['c'], survives: 0 });
  t.same(of('a b c', { damaged: 'b' }).copies.mayStop, ['b']);
  t.same(of('a b', { down: 'c' }).copies.mayStop, []);
  const short = of('a b~sync', { down: 'c' });
  t.same(problemsOf(short), ['node-joining b', 'node-silent c', 'view-short']);
  t.match(statusScreen(short), 'Writes wait: the chain has 1 copy, and needs 2.');
});

t.test(
  'a bad link is named with its direction and symptom, and so are commits that stand',
  async (t) => {
    const said = (
      id: string,
      peer = '',
      symptom: LinkSymptom = LinkSymptom.UNSPECIFIED,
      stalledMs = 0,
    ) => {
      const peers = peer === '' ? [] : [{ peer, symptom, symptomMs: 9_000, proofMs: 5_000 }];
      return node(id, {
        vitals: { ...NodeVitals.decode(new Uint8Array()), links: { peers }, stalledMs },
      });
    };
    const messages = (state: MemberState, ...nodes: NodeStatus[]) =>
      reportOf([serving('a'), serving('b'), memberOf('c', state)], nodes).problems.map(
        ({ message }) => message,
      );
    const { WAITING, OFFLINE, SERVING } = MemberState;
    const [a, b, cut] = [said('a'), said('b'), said('a', 'c', LinkSymptom.SILENT)];
    t.same(messages(WAITING, a, b, said('c', 'a', LinkSymptom.LOSES_LARGE_IN)), [
      'the link from a to c loses large messages; c stays out of the chain',
    ]);
    t.match(messages(WAITING, a, b, said('c', 'b')), ['c joins when it has worked for 5 s more']);
    t.match(messages(OFFLINE, cut, b), ['a cannot reach c at c:1']);
    const undialed = (symptomMs: number) => {
      const failure = 'b answers at 192.0.2.7 in place of c';
      const peers = [{ peer: 'c', symptom: LinkSymptom.SILENT, symptomMs, proofMs: 0, failure }];
      const vitals = { ...NodeVitals.decode(new Uint8Array()), links: { peers } };
      const members = [serving('a'), serving('b'), memberOf('c', WAITING)];
      return reportOf(members, [node('a', { vitals }), b, said('c')]).problems;
    };
    const message =
      'a cannot reach c at c:1 (b answers at 192.0.2.7 in place of c); c stays out of the chain';
    t.match(undialed(9_000), [{ message, passing: true, command: /^wait/ }]);
    t.match(undialed(90_000), [{ message, passing: false, command: /firewalls/ }]);
    t.same(messages(OFFLINE, cut, said('b', 'c', LinkSymptom.SILENT)), ['node c is down']);
    t.same(messages(SERVING, said('a', '', undefined, 3_000), b, said('c')), [
      'no write was committed for 3 s: the entries have come as far as a',
    ]);
  },
);

t.test('a limit that is near is one warning, which names the heaviest prefix', async (t) => {
  const reportAt = (name: string, ...used: readonly number[]): StatusReport =>
    reportOf(
      ['a', 'b', 'c'].map(serving),
      ['a', 'b', 'c'].map((id, at) => {
        const limit = {
          name,
          used: used[at] ?? 0,
          max: 100,
          heaviest: 'sessions/',
          heaviestShare: 0.9,
        };
        const nearLimits = limit.used > 0 ? { limits: [limit] } : undefined;
        return node(id, { vitals: { ...NodeVitals.decode(new Uint8Array()), nearLimits } });
      }),
    );
  const near = reportAt('leases', 80, 81, 80);
  t.same([near.healthy, problemsOf(near)], [true, ['limit-near']]);
  t.match(near.problems[0]?.message, /81 of at most 100 leases, about 90 % .* prefix sessions\//);
  t.same(problemsOf(reportAt('watches', 0, 100)), ['limit-reached b']);
  t.same(problemsOf(reportAt('leases')), []);
});

t.test(
  'the fullest quota is one warning, which names its prefix and its fuller limit',
  async (t) => {
    const reportAt = (keys: number, bytes: number): StatusReport => {
      const ofPods = { heaviest: '/registry/pods/', heaviestShare: 1 };
      const limits = [
        { name: 'quota-keys', used: keys, max: 5_000, ...ofPods },
        { name: 'quota-bytes', used: bytes, max: 1 << 20, ...ofPods },
      ];
      const vitals = { ...NodeVitals.decode(Buffer.of()), nearLimits: { limits } };
      return reportOf([serving('a')], [node('a', { vitals })]);
    };
    const near = reportAt(4_000, 900 << 10);
    t.same([near.healthy, problemsOf(near)], [true, ['quota-near']]);
    t.match(near.problems, [
      { message: '/registry/pods/ has 900 KiB of the 1 MiB', command: 'keychaindb quota ls' },
    ]);
    t.match(reportAt(5_000, 900 << 10).problems, [
      {
        kind: 'quota-reached',
        message: 'has 5,000 of the 5,000 keys that its quota allows; new keys',
      },
    ]);
  },
);

t.test('a store that has diverged is a problem, and one of a recovery is advice', async (t) => {
  const reportWith = (reason: string): StatusReport => {
    const copy = { dir: 'd', reason, at: 1, bytes: 1, clusterId: '', lineage: 1 };
    const life = { copies: [{ ...copy, mayHoldLostWrites: true }], rivals: [], replacedAt: 0 };
    const vitals = { ...NodeVitals.decode(Buffer.of()), life };
    return reportOf([serving('a')], [node('a', { vitals })]);
  };
  t.match(reportWith('diverged').problems, [{ kind: 'store-diverged', id: 'a' }]);
  t.same(reportWith('recovered').problems, []);
  t.ok(reportWith('recovered').advice.some(({ kind }) => kind === 'store-quarantined'));
});

/** Each node and the witness has a coordinator, and all run but those that are down. */
function reportOfServers(shown: View, down: readonly string[] = []): StatusReport {
  const ids = [...shown.members, ...shown.others, ...(shown.witness ? [shown.witness] : [])].map(
    ({ id }) => id,
  );
  const replica = { current: true, source: 'a' };
  const nodes = ids.flatMap((id) => (down.includes(id) ? [] : node(id, { replica })));
  const coordinators = ids.map((id) => coordinator(id, { answered: !down.includes(id) }));
  return statusReport(
    { view: shown, nodes, refused: [], strangers: [], evictions: [] },
    { members: {}, leader: 'a', term: 4, coordinators, heard: [] },
  );
}

t.test('status says how many failures the cluster survives, also with nine members', async (t) => {
  const of = (ids: string, minCopies: number, down: readonly string[] = []): StatusReport => {
    const members = [...ids].filter((id) => !down.includes(id)).map(serving);
    const others = down.map((id) => memberOf(id, MemberState.OFFLINE));
    return reportOfServers({ ...viewOf(7, []), members, others, minCopies }, down);
  };
  t.equal(of('abc', 2).copies.survives, 1);
  t.equal(of('abcdefg', 4).copies.survives, 3);
  t.equal(of('abcdefg', 4, ['f', 'g']).copies.survives, 1);
  t.equal(of('abcdefg', 6).copies.survives, 1, 'the minimum of copies limits it');
  t.equal(of('abcd', 1).copies.survives, 1, 'so does the quorum');
  t.match(statusScreen(of('abcdefghi', 5)), 'The cluster survives any 4 failures.');
});

t.test('status names a zone whose loss would stop the cluster, as advice', async (t) => {
  /** @param zones one letter for each member; a capital one is a replica */
  const adviceOf = (zones: string, minCopies: number, more: Partial<View> = {}): string => {
    const all = [...zones].map((zone, at) => ({
      ...(zone === zone.toLowerCase() ? serving(`s${at}`) : spare(`s${at}`)),
      zone: zone.toLowerCase(),
    }));
    const [members, others] = [all.filter((m) => !m.spare), all.filter((m) => m.spare)];
    const report = reportOfServers({
      ...viewOf(7, []),
      members,
      others,
      minCopies,
      ofServers: true,
      ...more,
    });
    t.ok(report.healthy, zones);
    return report.advice.find(({ kind }) => kind === 'zone-critical')?.message ?? '';
  };
  const witness = { id: 'w', address: 'w:1', zone: 'c' };
  t.equal(adviceOf('aab', 2), 'writes would stop without zone a, which has 2 of the 3 votes');
  t.match(adviceOf('aabb', 3), /zone a, which has 2 of the 4 votes, and without zone b/);
  t.match(adviceOf('aabbc', 4), /zone a, which leaves 3 of the 4 copies/);
  t.match(adviceOf('ab', 2, { witness }), /zone a, which leaves 1 of the 2 copies/);
  t.equal(adviceOf('aabb', 2, { witness }), '');
  t.equal(adviceOf('abcD', 3, { length: 3 }), '', 'a replica stands in');
  t.equal(adviceOf('aaabbbc', 4), '');
  t.equal(adviceOf('aaaBBB', 2), '', 'the replicas of another region are there for a recovery');
});

t.test('a witness is a server without a copy', async (t) => {
  const witness = { id: 'w', address: 'w:1' };
  const whole = reportOfServers({ ...view(7, 'a b'), witness });
  t.same(problemsOf(whole), []);
  t.same(whole.copies, { count: 2, minimum: 1, mayStop: ['a', 'b', 'w'], survives: 1 });
  t.match(statusScreen(whole), /^Healthy: 2 of 2 servers serve\.\n[^$]*\nw +w:1 +voting +witness/);
  const without = reportOfServers({ ...view(7, 'a b'), witness }, ['w']);
  t.match(without.problems, [{ kind: 'coordinator-silent', message: 'witness w is down' }]);
  t.same(without.copies.mayStop, []);
  const others = [memberOf('b', MemberState.OFFLINE)];
  const alone = reportOfServers({ ...view(7, 'a'), others, witness }, ['b']);
  t.same(problemsOf(alone), ['node-silent b', 'one-copy a']);
});

t.test(
  'a member may stop if a surplus one can stand in, and a low minimum has its price',
  async (t) => {
    const ofFive = (members: string, others: string): View => {
      const { others: waiting, ...rest } = view(7, members, others);
      const { length } = rest.members;
      const surplus = waiting.map((m) => ({ ...m, spare: true, surplus: true }));
      return {
        ...rest,
        others: surplus,
        length,
        minCopies: length,
        membersAtLength: 5,
        ofServers: true,
      };
    };
    const three = reportOfServers(ofFive('a b c', 'd e'));
    t.same([three.problems, three.advice, three.copies.mayStop], [[], [], [...'abcde']]);
    t.match(reportOfServers({ ...ofFive('a b', 'c d e'), minCopiesOverride: 2 }).advice, [
      { kind: 'minimum-low', steps: [{ command: 'keychaindb chain min-copies 0' }] },
    ]);
  },
);

t.test('a replica that reaches no coordinator shows its copy, and names recover', async (t) => {
  // The replica has started again since it has stored the view.
  const own = { id: 'r', incarnation: 2, index: 12, watermark: 12, revision: 9, version: '0.6.0' };
  const chain = storedStatus(view(7, 'a b c', 'r~spare s~spare'), own, ['a:1', 'b:1', 'c:1']);
  const report = statusReport(chain, silentGroup(chain));
  t.same(
    report.servers.map(({ id, state }) => `${id} ${state}`),
    ['a down', 'b down', 'c down', 's unknown', 'r spare'],
  );
  t.same(problemsOf(report), ['no-leader']);
  t.match(report.problems[0], {
    message: /\(a, b, c\).*revision 9$/,
    steps: [{ command: '' }, { command: 'keychaindb recover', irreversible: true }],
  });
  t.notMatch(statusScreen(report), 'copies');
});

t.test('a voter that has restarted alone names those that do not answer', async (t) => {
  const own = { id: 'a', incarnation: 2, index: 12, watermark: 12, revision: 9, version: '0.6.0' };
  const chain = storedStatus(view(7, 'a b c'), own, []);
  const coordinators = ['a', 'b', 'c'].map((id) => coordinator(id, { answered: id === 'a' }));
  const report = statusReport(chain, { ...silentGroup(chain), coordinators });
  t.match(report.problems, [
    { message: /^a finds no leader, gets no answer from b and c.*revision 9$/ },
  ]);
  t.match(report.availability, { writes: /no quorum/, localReads: /^$/ });
});

t.test('the report says what works, and takes nothing from a dead tail', async (t) => {
  const shipping = { timeline: 't', revision: 12, lagMs: 0, gaps: 0, error: '' };
  const vitals = {
    ...NodeVitals.decode(new Uint8Array(0)),
    archive: { url: '/archive', shipping },
  };
  const withTail = (silentMs: number): StatusReport =>
    reportOf(['a', 'b'].map(serving), [node('a'), node('b', { vitals, silentMs })], undefined, '');
  t.same(withTail(20).availability, { writes: '', strongReads: '', localReads: '' });
  t.equal(withTail(20).archive?.lagMs, 0);
  const waits = 'the chain waits for b';
  t.same(withTail(9_000).availability, { writes: waits, strongReads: waits, localReads: '' });
  t.has(withTail(9_000).archive, { url: '/archive', lagMs: null, revision: null });
});
