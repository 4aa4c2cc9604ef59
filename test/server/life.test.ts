import t from 'tap';
import {
  type Inspection,
  type LifeInput,
  type LifeState,
  lifeStep,
  type Phase,
  type Restart,
  startOfLife,
} from '../../src/server/life.js';

type Plain = Exclude<Phase['type'], 'moving' | 'noVote' | 'restarting'>;

/** The phase, the input, the next phase, and the effects. The process is a server, and is served, unless the last field differs. */
type Row = readonly [
  Plain | Phase,
  LifeInput,
  Phase['type'],
  readonly object[],
  Partial<LifeState>?,
];

const now = 1_000;

function stateIn(phase: Plain | Phase, more: Partial<LifeState> = {}): LifeState {
  const whole = typeof phase === 'string' ? { type: phase } : phase;
  return { ...startOfLife(true), phase: whole, isServed: true, ...more };
}

function table(title: string, rows: readonly Row[]): void {
  t.test(title, async (t) => {
    for (const [phase, input, next, expected, more] of rows) {
      const state = stateIn(phase, more);
      const what = `${state.phase.type}: ${JSON.stringify(input)}`;
      const { effects } = lifeStep(state, input, now);
      t.same([state.phase.type, effects], [next, expected], what);
    }
  });
}

const job = (type: string, more: object = {}) => [{ type, ...more }];
const timer = (ms: number, isJittered = false) => job('setTimer', { ms, isJittered });
const needs = (restart: Restart): LifeInput => ({ type: 'RestartNeeded', restart });
const restarting = (restart: Restart): Phase => ({ type: 'restarting', restart });
const inspected = (found: Partial<Inspection>): LifeInput => ({
  type: 'Inspected',
  ...{ isRestored: false, isVoteDamaged: false, isRemoved: false, isEmpty: false, ...found },
});
const successor = { view: undefined, addresses: ['s1:1'], group: undefined };
const [separate, unserved] = [{ isServer: false }, { isServed: false }];
const noVote = { type: 'noVote', deadline: now } as const;
const [blocked, closed] = [{ type: 'Blocked' }, { type: 'Closed' }] as const;
const signalled = { type: 'Signalled', leaves: true } as const;
const retired = { type: 'retired', isRemoved: false } as const;
const rolledBack = { type: 'rolledBack' } as const;
const closes = (restart: Restart) => job('closeRoles', { leaves: false, restart });

table('the data directory decides how a life begins', [
  ['inspecting', { type: 'Started' }, 'inspecting', job('inspect')],
  [
    'inspecting',
    inspected({ successor, isVoteDamaged: true }),
    'moving',
    job('move', { successor }),
  ],
  [
    'inspecting',
    inspected({ successor: 'stored' }),
    'moving',
    job('move', { successor: undefined }),
  ],
  ['inspecting', inspected({ isRestored: true }), 'restored', job('compareBackups')],
  ['inspecting', inspected({ isVoteDamaged: true, isEmpty: true }), 'noVote', job('replaceVote')],
  ['inspecting', inspected({ isEmpty: true }), 'empty', job('foundOrJoin')],
  ['inspecting', inspected({ isEmpty: true }), 'opening', job('openRoles'), separate],
  ['inspecting', inspected({}), 'opening', job('openRoles')],
  [noVote, { type: 'VoteReplaced', isEmpty: true }, 'empty', job('foundOrJoin')],
  [noVote, { type: 'VoteReplaced', isEmpty: false }, 'opening', job('openRoles')],
  ['empty', { type: 'BackupRestored' }, 'inspecting', job('inspect'), unserved],
  ['inspecting', inspected({ isRemoved: true }), 'removed', job('awaitReturn')],
  ['removed', { type: 'Admitted' }, 'inspecting', job('inspect'), unserved],
  ['opening', { type: 'Listening' }, 'running', job('checkMembership')],
  ['opening', { type: 'Listening' }, 'running', [], separate],
]);

table('a blocked job runs again, unless a lost vote waits in vain', [
  ['running', blocked, 'running', timer(500)],
  ['running', { type: 'TimerFired' }, 'running', job('checkMembership')],
  ['empty', blocked, 'empty', timer(200, true)],
  ['empty', { ...blocked, isLasting: true }, 'empty', timer(2_200)],
  [noVote, blocked, 'noVote', timer(500)],
  [noVote, { ...blocked, why: 'a', isLasting: true }, 'noVote', job('giveUpVote', { why: 'a' })],
  [
    { ...noVote, deadline: now - 1 },
    { ...blocked, why: 'b' },
    'noVote',
    job('giveUpVote', { why: 'b' }),
  ],
  [noVote, { type: 'Halted' }, 'halted', job('end', { how: undefined })],
]);

table('a restart waits until clients are served, and the first one counts', [
  ['running', needs(retired), 'restarting', closes(retired)],
  ['running', needs(rolledBack), 'restarting', closes(rolledBack)],
  ['opening', needs(rolledBack), 'restarting', [], unserved],
  [restarting(rolledBack), { type: 'Listening' }, 'restarting', [], unserved],
  [restarting(rolledBack), { type: 'Served' }, 'restarting', closes(rolledBack), unserved],
  [restarting(rolledBack), needs(retired), 'restarting', []],
  [restarting(retired), closed, 'inspecting', job('end', { how: 'restart' })],
]);

table('a signal closes everything once, and no restart follows', [
  ['running', signalled, 'stopping', job('closeRoles', { leaves: true })],
  ['running', { ...signalled, leaves: false }, 'stopping', job('closeRoles', { leaves: false })],
  [restarting(retired), signalled, 'stopping', []],
  [restarting(retired), signalled, 'stopping', job('closeRoles', { leaves: true }), unserved],
  ['stopping', signalled, 'stopping', []],
  ['stopping', needs(retired), 'stopping', []],
  ['stopping', { type: 'Served' }, 'stopping', [], unserved],
  ['stopping', closed, 'stopped', job('end', { how: 'stopped' })],
]);

t.test(
  'a server that does not hear its cluster asks for a successor, once at a time',
  async (t) => {
    const state = stateIn('running');
    const asks = (hearsCluster: boolean, others = 0): boolean =>
      lifeStep(state, { type: 'Ticked', hearsCluster, others }, now).effects.length > 0;
    t.same([asks(true), asks(false), asks(false)], [false, true, false]);
    lifeStep(state, { type: 'SurveyEnded' }, now);
    const inLarge = [false, false, true, false, false, false].map((hears) => asks(hears, 20));
    t.same(
      inLarge,
      [false, false, false, false, false, true],
      'every third tick among 20 replicas',
    );
  },
);

t.test('a change of phase is an event', async (t) => {
  t.same(lifeStep(stateIn(restarting(retired)), closed, now).events, [
    {
      type: 'PhaseChanged',
      from: 'restarting',
      to: 'inspecting',
      why: 'its roles are closed',
    },
  ]);
});

t.test('an input without a transition fails an assertion', async (t) => {
  const wrong: readonly (readonly [Plain, LifeInput])[] = [
    ['empty', { type: 'Listening' }],
    ['empty', signalled],
    ['opening', needs(retired)],
    ['opening', blocked],
    ['running', closed],
    ['empty', needs(retired)],
  ];
  for (const [phase, input] of wrong)
    t.throws(() => lifeStep(stateIn(phase), input, now), /an input has a transition/, phase);
});
