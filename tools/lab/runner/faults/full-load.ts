import { randomBytes } from 'node:crypto';
import type { KeychainClient } from '../../../../src/client/client.js';
import type { Run } from '../run/run.js';

/* No fault at all: clients take all the CPU that they get, and no rule for slow members or bad links may take that for one. */

const requestsInFlight = 128;
const keys = 10_000;
const valueSizes = [256, 3_000];
/** Revisions between two compactions, so that a long run fits on the disk. */
const keptRevisions = 100_000;

export async function fullLoad(run: Run): Promise<void> {
  const { lab, random } = run;
  const end = performance.now() + (run.settings.seconds ?? 60) * 1_000;
  let rounds = 0;
  const work = async (client: KeychainClient): Promise<void> => {
    for (; performance.now() < end; rounds += 1) {
      const value = randomBytes(random.pick(valueSizes));
      const { revision } = await client.put(`key/${random.int(keys)}`, value);
      await client.get(`key/${random.int(keys)}`);
      if (revision % keptRevisions === 0) await client.compact(revision);
    }
  };
  const clients = lab.ids.map((id) => lab.clientOf(id));
  await Promise.all(
    clients.flatMap((client) => Array.from({ length: requestsInFlight }, () => work(client))),
  );
  run.say(`${rounds} puts and as many gets`);
}
