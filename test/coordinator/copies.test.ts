import t from 'tap';
import { Copies } from '../../src/coordinator/copies.js';
import type { ClusterStatusRequest } from '../../src/gen/keychaindb/v1/coordinator.js';
import type { Network } from '../../src/rpc/network.js';
import { ManualClock } from '../support/manual-clock.js';

/** Two processes of c1, of which the first answers at the address of c1. */
function twins() {
  const clock = new ManualClock();
  const reports: string[][] = [[], []];
  const call = async (_at: string, _method: unknown, { caller }: ClusterStatusRequest) => ({
    isCopy: all[0]?.heard(caller),
  });
  const all: readonly Copies[] = reports.map(
    (lines, index) =>
      new Copies({
        own: { id: 'c1', nonce: Uint8Array.of(index), place: `place ${index}` },
        clock,
        network: { call } as unknown as Network,
        address: () => 'a:1',
        report: (message) => lines.push(message),
      }),
  );
  return { clock, reports, all };
}

t.test('a copy is reported once by both processes, and named until it has stopped', async (t) => {
  const { clock, reports, all } = twins();
  const [original, copy] = all;
  original?.begin();
  await clock.pass(20_000);
  t.same([reports, original?.place], [[[], []], undefined], 'a coordinator is no copy of itself');
  const stop = copy?.begin();
  await clock.pass(20_000);
  t.equal(original?.place, 'place 1');
  t.match(reports, [
    [/a second process runs as coordinator c1 \(place 1\)/],
    [/at a:1, and this one is its copy/],
  ]);
  t.equal(reports.flat().length, 2);
  stop?.();
  await clock.pass(20_000);
  t.equal(original?.place, undefined);
  t.notOk(original?.heard({ id: 'c2', nonce: Uint8Array.of(9), place: '' }), 'another coordinator');
});
