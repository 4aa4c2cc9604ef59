import t from 'tap';
import { timingDefault } from '../../src/base/timing.js';
import { startState, step } from '../../src/coordinator/detector/core.js';
import { emptyGroup } from '../../src/raft/group.js';
import { beatOf } from '../support/heartbeats.js';
import { registryOf, view } from '../support/views.js';
import { founded } from './server-table.js';

/** What a leader does about the first heartbeat of a node that asks to join. */
function answerTo(placed: readonly string[] | undefined, registry = registryOf(view(3, 'a'))) {
  const state = startState(timingDefault, 0);
  const group = { address: undefined, group: emptyGroup, addresses: [], founders: [] };
  const known = {
    ...group,
    registry,
    isLeader: true,
    isInformed: true,
    placed: placed && new Set(placed),
  };
  const beat = { ...beatOf('x'), address: 'x:1', join: true };
  step(state, known, { type: 'StreamOpened', stream: 1 }, 0);
  const { effects } = step(state, known, { type: 'BeatReceived', stream: 1, beat }, 0);
  return { isHeard: state.detector.heard.has('x'), said: JSON.stringify(effects) };
}

t.test('K3: a closed cluster lets a node join only at a placed address', async (t) => {
  t.ok(answerTo(undefined).isHeard);
  t.ok(answerTo(['x:1']).isHeard);
  t.match(answerTo(['a:1']), { isHeard: false, said: /keychaindb member add x x:1/ });
});

t.test('a separate node with the name of a server is told so', async (t) => {
  t.match(answerTo(undefined, founded('a x')), {
    isHeard: false,
    said: /x is the name of a server/,
  });
});
