/*
 * Measures the CPU of a message between two processes, over gRPC and as frames, in turns within one run:
 * node dist/tools/bench/stream-cost.js [--messages 20000] [--rounds 6] [--together 8]
 * One process sends, the other one answers each message with the same message. `--together`: messages sent in one turn.
 */

import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { RaftMessage, RaftService } from '../../src/gen/keychaindb/v1/raft.js';
import { Connections, dialBidi } from '../../src/net/dial/connections.js';
import { dialStream } from '../../src/net/dial/framed-dialer.js';
import { stream } from '../../src/rpc/method.js';
import { listenWith } from '../lab/base/listener.js';
import { median } from './trials/median.js';

const { values } = parseArgs({
  options: {
    messages: { type: 'string', default: '20000' },
    rounds: { type: 'string', default: '6' },
    together: { type: 'string', default: '8' },
    answer: { type: 'boolean', default: false },
  },
});
const messages = Number(values.messages);
const together = Number(values.together);
const adapters = { gRPC: dialBidi, frames: dialStream } as const;

await (values.answer ? answerAll() : measureAll());

/** The process that answers. At each message from its parent it tells how much CPU it has used. */
async function answerAll(): Promise<void> {
  const messages = stream(RaftService.messages, (_call, channel) => ({
    message: (message) => void channel.send(message),
    closed: () => undefined,
  }));
  const { address } = await listenWith([messages]);
  process.on('message', () => process.send?.(process.cpuUsage()));
  process.once('disconnect', () => process.exit());
  process.send?.(address);
}

async function measureAll(): Promise<void> {
  const other = fork(fileURLToPath(import.meta.url), ['--answer']);
  const [address] = (await once(other, 'message')) as [string];
  const cpuOfOther = async (): Promise<number> => {
    other.send('cpu');
    const [{ user, system }] = (await once(other, 'message')) as [NodeJS.CpuUsage];
    return user + system;
  };
  const cpu = async (): Promise<number> => {
    const { user, system } = process.cpuUsage();
    return user + system + (await cpuOfOther());
  };
  print('| message | over gRPC, µs | as frames, µs | ratio |');
  print('| --- | --- | --- | --- |');
  for (const bytes of [100, 4_096]) {
    const costs = { gRPC: [] as number[], frames: [] as number[] };
    const ratios: number[] = [];
    // The first round only makes V8 compile the code.
    for (let round = 0; round <= Number(values.rounds); round += 1) {
      const cost = { gRPC: 0, frames: 0 };
      for (const name of ['gRPC', 'frames'] as const) {
        const before = await cpu();
        await exchange(adapters[name] as typeof dialBidi, address, bytes);
        cost[name] = ((await cpu()) - before) / (2 * messages);
      }
      if (round === 0) continue;
      costs.gRPC.push(cost.gRPC);
      costs.frames.push(cost.frames);
      ratios.push(cost.gRPC / cost.frames);
    }
    const [grpc, frames, ratio] = [costs.gRPC, costs.frames, ratios].map((of) =>
      median(of).toFixed(1),
    );
    print(`| ${bytes} B | ${grpc} | ${frames} | ${ratio} |`);
  }
  other.disconnect();
}

/** Sends the messages and waits for all answers; a few messages are on their way at a time. */
async function exchange(dial: typeof dialBidi, address: string, bytes: number): Promise<void> {
  const connections = new Connections();
  const message = { ...RaftMessage.decode(Buffer.alloc(0)), clusterId: Buffer.alloc(bytes) };
  await new Promise<void>((resolve, reject) => {
    let answered = 0;
    const channel = dial(connections, RaftService.messages).dial(address, {
      message: () => {
        answered += 1;
        if (answered === messages) resolve();
        else if (answered % together === 0) send();
      },
      closed: (reason) => reject(new Error(reason)),
    });
    const send = (): void => {
      for (let count = 0; count < together; count += 1) channel.send(message);
    };
    send();
  });
  connections.close();
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}
