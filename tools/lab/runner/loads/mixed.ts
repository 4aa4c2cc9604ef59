/* Closed loops of gets, puts and deletes on few keys. Requests may fail: the recorded history is the check. */

import { setTimeout as pause } from 'node:timers/promises';
import { type KeychainClient, KeychainError } from '../../../../src/client/client.js';
import type { Recorder } from '../../processes/recorder.js';
import type { Run, RunningLoad } from '../run/run.js';

const clientCount = 8;
const keysOf = ({ prefix }: Recorder): readonly string[] =>
  Array.from({ length: 20 }, (_, index) => `${prefix}${index}`);
const patientMs = 5_000;
const hastyMs = 300;

/** The longest time between two answers to any client, or from the last answer to the end. */
class Gap {
  longestMs = 0;
  #at = performance.now();

  mark(): void {
    const now = performance.now();
    this.longestMs = Math.max(this.longestMs, Math.round(now - this.#at));
    this.#at = now;
  }
}

/** Returns the requests of one client. The first three clients mostly read at single nodes. */
function requestsOf(
  run: Run,
  recorder: Recorder,
  index: number,
  nodes: readonly KeychainClient[],
): Record<'read' | 'write', () => Promise<unknown>> {
  const name = `client-${index + 1}`;
  const random = run.random.fork();
  const keys = keysOf(recorder);
  const proxies = run.lab.of('proxy').map(({ grpc }) => grpc);
  const client = run.lab.client({ endpoints: index % 2 === 0 ? proxies : proxies.reverse() });
  let written = 0;
  return {
    // A node responds by itself or not at all.
    read() {
      const key = random.pick(keys);
      const isDirect = index < 3 && random.chance(0.9);
      const asked = isDirect ? random.pick(nodes) : client;
      const timeoutMs = isDirect ? hastyMs : patientMs;
      return recorder.get(name, key, () => asked.get(key, { timeoutMs }));
    },
    // Some writes get so little time that their outcome often stays unknown.
    write() {
      const key = random.pick(keys);
      const timeoutMs = random.chance(0.1) ? hastyMs : patientMs;
      if (random.chance(0.15))
        return recorder.delete(name, key, () => client.delete(key, { timeoutMs }));
      written += 1;
      const value = `${name}/${written}`;
      return recorder.put(name, key, value, () => client.put(key, value, { timeoutMs }));
    },
  };
}

/** Reads each key at each node, after the cluster has recovered. */
async function readEverywhere(run: Run, recorder: Recorder): Promise<void> {
  const { lab, report } = run;
  const client = lab.client();
  for (const { id } of lab.of('node').filter((node) => lab.shouldRun(node.id))) {
    for (const key of keysOf(recorder)) {
      const read = await run.eventually(`${id} serves a read`, () =>
        recorder.get(`last-read-at-${id}`, key, () =>
          client.get(key, { node: id, timeoutMs: patientMs }),
        ),
      );
      const node = read?.served?.node ?? id;
      report.expect(node === id, `${node} answered a read that asked ${id}`);
    }
  }
}

export async function mixedLoad(run: Run): Promise<RunningLoad> {
  const { lab } = run;
  const recorder = run.record();
  const nodes = lab.of('node').map(({ grpc }) => lab.client({ endpoints: [grpc] }));
  const gaps = { read: new Gap(), write: new Gap() };
  let isOver = false;
  run.defer(() => {
    isOver = true;
  });
  const loop = async (index: number): Promise<void> => {
    const requests = requestsOf(run, recorder, index, nodes);
    for (const random = run.random.fork(); !isOver; await pause(random.between(0, 8))) {
      const kind = random.chance(0.5) ? 'read' : 'write';
      try {
        await requests[kind]();
        gaps[kind].mark();
      } catch (error) {
        if (!(error instanceof KeychainError)) throw error;
      }
    }
  };
  const loops = Array.from({ length: clientCount }, (_, i) =>
    run.report.attempt('client', () => loop(i)),
  );
  return {
    work: () => pause(1_500),
    async stop() {
      isOver = true;
      await Promise.all(loops);
      for (const gap of Object.values(gaps)) gap.mark();
      const reasons = [...recorder.failures].map(([reason, count]) => `${reason}: ${count}`);
      run.say(`failed operations: ${reasons.join(', ') || 'none'}`);
      await run.report.attempt('last reads', () => readEverywhere(run, recorder));
      const unknown = recorder.operations.filter(({ end }) => end === undefined);
      return (
        `${unknown.length} unknown outcomes, longest write gap ${gaps.write.longestMs} ms, ` +
        `longest read gap ${gaps.read.longestMs} ms, longest operation ${recorder.longestMs} ms`
      );
    },
  };
}
