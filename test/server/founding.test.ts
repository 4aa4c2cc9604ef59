import t from 'tap';
import type { MeetResponse } from '../../src/gen/keychaindb/v1/raft.js';
import {
  foundingStep,
  listText,
  restoringStep,
  type Survey,
} from '../../src/server/bootstrap/founding.js';
import { view } from '../support/views.js';

type Said = Partial<MeetResponse>;

const list = new Map(['s1', 's2', 's3'].map((id) => [id, `${id}:1`]));

function empty(id: string, said: Said): MeetResponse {
  return { id, clusterId: '', list: listText(list), token: `of ${id}`, pledge: '', ...said };
}

/** The step of s1. */
function step(own: Said, s2: Said, s3: Said | string, more: Partial<Survey> = {}) {
  const answers = new Map<string, MeetResponse | string>([
    ['s2', empty('s2', s2)],
    ['s3', typeof s3 === 'string' ? s3 : empty('s3', s3)],
  ]);
  const usual = { caller: undefined, hasListened: true, isSpare: false, mayFound: true };
  return foundingStep({ own: empty('s1', own), list, answers, ...usual, ...more });
}

const first = step({}, {}, {});
const pledged = { pledge: first.type === 'pledge' ? first.clusterId : '' };

t.test('each step of a founding needs all named servers', async (t) => {
  t.same(step({ token: '' }, {}, {}), { type: 'drawToken', isFirst: true });
  t.match(step({}, {}, { token: '' }), { why: /not ready .*: s3/ });
  t.match(pledged.pledge, /^[0-9a-f]{32}$/);
  t.match(step(pledged, pledged, {}), { why: /not ready .*: s3/ });
  t.same(step(pledged, pledged, pledged), { type: 'found' });
  t.same(step(pledged, { clusterId: pledged.pledge }, 'down'), { type: 'found' }, 's2 saw all');
  t.equal(listText(new Map([...list].reverse())), listText(list), 'the order is free');
});

t.test('a token is pledged once', async (t) => {
  t.same(step(pledged, pledged, { token: 'of a new disk' }), { type: 'drawToken', isFirst: true });
  t.match(step({ token: 'new' }, pledged, {}), { why: /not ready .*: s2/ });
  t.match(step({ pledge: 'other' }, { clusterId: pledged.pledge }, {}), { type: 'join' });
});

t.test('a server says why it founds nothing', async (t) => {
  t.match(step({}, {}, 'down'), { why: /s3 at s3:1 does not answer \(down\)/ });
  t.match(step({}, {}, { list: 's3=s3:1' }), { why: /s3 at s3:1 has another list \(s3=s3:1\)/ });
  t.match(step({}, {}, { list: '' }), { why: /s3 at s3:1 has data/ });
  t.match(step({ id: 's4' }, {}, {}), { why: /--cluster does not name it/ });
  t.match(step({}, {}, {}, { isSpare: true }), { why: /--spare founds none/ });
  t.match(step({}, {}, {}, { caller: 's4' }), { why: /s4 belongs to a cluster and calls/ });
  t.match(step({}, {}, {}, { hasListened: false }), { why: /listens for members/ });
});

t.test('a cluster begins with at most one witness, which restores no backup', async (t) => {
  const witness = { isWitness: true };
  t.match(step({}, {}, witness), { type: 'pledge' });
  t.match(step(witness, {}, witness), {
    why: /at most one witness, and s1, s3 run with --witness/,
  });
  const alone = { list: new Map([['s1', 's1:1']]), answers: new Map() };
  t.match(step(witness, {}, {}, alone), { why: /a witness has no data/ });
  t.same(step({ ...witness, token: '' }, {}, {}), { type: 'drawToken', isFirst: false });
  const ofS2 = (s1: Said) => {
    const answers = new Map([empty('s1', s1), empty('s3', {})].map((each) => [each.id, each]));
    return step({ id: 's2', token: '' }, {}, {}, { answers });
  };
  t.same(ofS2({}), { type: 'drawToken', isFirst: false });
  t.same(ofS2(witness), { type: 'drawToken', isFirst: true });
  const member = { ...witness, clusterId: 'aa' };
  t.match(step({}, {}, member), { type: 'join', loneWitness: 's3' });
  t.notOk('loneWitness' in step({}, { clusterId: 'aa' }, member));
});

t.test('a server joins the one cluster of the named servers', async (t) => {
  const member = { clusterId: 'aa' };
  t.same(step({}, member, 'down'), { type: 'join', clusterId: 'aa', addresses: ['s2:1'] });
  t.match(step({}, member, { clusterId: 'bb' }), { why: /clusters \(s2:1 to aa, s3:1 to bb\)/ });
  t.match(step({}, { ...member, id: 'x' }, {}), { why: /s2 at s2:1 has --id x/ });
});

t.test('a restored server joins the cluster of its backup, unless it has run there', async (t) => {
  const stepBeside = (chain: string) => {
    const s1 = { id: 's1', clusterId: 'aa', view: { ...view(5, chain), restoredFrom: 'x' } };
    return restoringStep({ id: 'b', list, restoredFrom: 'x', answers: new Map([['s1', s1]]) });
  };
  t.match(stepBeside('a'), { type: 'join' });
  t.match(stepBeside('a b'), { why: /To use the backup, stop the servers/ });
});
