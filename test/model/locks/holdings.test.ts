import t from 'tap';
import { holdingsIn, type LockReport } from '../../../tools/lab/processes/holdings.js';

t.test(
  'the check of the lock contest notices two holders, and measures the time without one',
  async (t) => {
    const held = (fence: number, ...times: readonly number[]): readonly LockReport[] =>
      times.map((at) => ({ type: 'holds', fence, client: `${fence}`, at }));
    const first: readonly LockReport[] = [
      ...held(5, 0, 10),
      { type: 'releases', fence: 5, client: '5', at: 11 },
    ];
    const reports = [...held(9, 500, 520), ...first, ...held(7, 14, 30)];
    t.same(holdingsIn(reports), {
      count: 3,
      overlaps: [],
      handoverMs: 4,
      turnMs: 14,
      expiryMs: 470,
    });
    const late: LockReport = { type: 'releases', fence: 6, client: '6', at: 29 };
    t.same(holdingsIn([...reports, late]).overlaps, [], 'a client that was too late held nothing');
    const { overlaps } = holdingsIn([...reports, ...held(7, 501)]);
    t.same(overlaps, ['7 and 9 for 1 ms']);
    const twin: LockReport = { type: 'holds', fence: 9, client: 'twin', at: 530 };
    t.same(holdingsIn([...reports, twin]).overlaps, ['9 and twin have the number 9']);
  },
);
