/*
 * Sends random frames to the server's side of HTTP/2, connection after connection, without sockets:
 * node dist/tools/lab/http2-frames.js [--seed N] [--seconds 60] [--connections N]
 * Half of the connections keep to the rules, and every call on them must be answered. The others also send broken frames. Ends with
 * exit 1 and the seed of the connection if the server throws, breaks a rule itself, keeps a stream, or if its memory grows.
 */
import { setImmediate as turn } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { SeededRandom } from './base/seeded-random.js';
import { RandomClient } from './http2/random-client.js';

const { values: flags } = parseArgs({
  options: {
    seed: { type: 'string' },
    seconds: { type: 'string', default: '60' },
    connections: { type: 'string', default: 'Infinity' },
  },
});
const first = flags.seed === undefined ? Math.floor(Math.random() * 2 ** 31) : Number(flags.seed);
const [seconds, connections] = [Number(flags.seconds), Number(flags.connections)];
const grownMbMax = 100;

function usedMb(): number {
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return (heapUsed + arrayBuffers) / (1 << 20);
}

const say = (text: string): void => void process.stdout.write(`${text}\n`);
say(`seed ${first}`);
const end = performance.now() + seconds * 1_000;
let answered = 0;
let seed = first;
let before: number | undefined;
for (; performance.now() < end && seed < first + connections; seed += 1) {
  const random = new SeededRandom(seed);
  try {
    answered += await new RandomClient(random).run(200, seed % 2 === 0 ? 0 : 0.05);
  } catch (error) {
    say(`seed ${seed}: ${error instanceof Error ? error.stack : error}`);
    process.exit(1);
  }
  // Timers and the collector need a turn now and then.
  if (seed % 100 === 0) await turn();
  if (seed === first + 2_000) before = usedMb();
}
const grownMb = before === undefined ? 0 : usedMb() - before;
say(
  `${seed - first} connections, ${answered} calls answered, memory grew by ${grownMb.toFixed(0)} MB`,
);
process.exit(grownMb > grownMbMax ? 1 : 0);
