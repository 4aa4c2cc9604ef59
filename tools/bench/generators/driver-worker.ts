import { once } from 'node:events';
import { ChannelCredentials, Client, Metadata, status } from '@grpc/grpc-js';
import { connect, KeychainError } from '../../../src/client/client.js';
import { protocols } from '../protocols/protocols.js';
import type { DriverPlan, DriverReport } from './driver.js';
import { chooser, keyOf } from './keys.js';
import { Latencies } from './latencies.js';

/* A generator in its own process: receives a plan over IPC, runs it once, and answers with its report. */

const timeoutMs = 20_000;

/** Runs one operation; rejects with the code of the refusal. */
interface Asker {
  read(index: number): Promise<unknown>;
  write(index: number, value: Uint8Array): Promise<unknown>;
  close(): void;
}

class Refused extends Error {
  readonly code: string;
  constructor(code: string) {
    super(code);
    this.code = code;
  }
}

process.once('disconnect', () => process.exit(0));
process.once('message', (plan: DriverPlan) => {
  run(plan)
    .catch((error: unknown): DriverReport => ({ error: String(error) }))
    .then((report) => process.send?.(report));
});

async function run(plan: DriverPlan): Promise<DriverReport> {
  const asker = plan.through === 'client' ? throughClient(plan) : throughGrpc(plan);
  const value = Buffer.alloc(plan.valueBytes, plan.fill ?? 'v');
  try {
    if (plan.fills === true) await fill(plan, asker, value);
    if (plan.warmUpSeconds !== undefined && plan.warmUpSeconds > 0) {
      await measured({ ...plan, seconds: plan.warmUpSeconds }, asker, value);
    }
    const go = once(process, 'message');
    process.send?.({ warm: true } satisfies DriverReport);
    await go;
    return await measured(plan, asker, value);
  } finally {
    asker.close();
  }
}

async function fill({ keys }: DriverPlan, asker: Asker, value: Uint8Array): Promise<void> {
  let next = 0;
  const one = async (): Promise<void> => {
    while (next < keys.count) await asker.write(next++, value);
  };
  await Promise.all(Array.from({ length: 64 }, one));
}

async function measured(plan: DriverPlan, asker: Asker, value: Uint8Array): Promise<DriverReport> {
  const choose = chooser(plan.keys.choice, plan.keys.count, Math.random);
  const all = new Latencies();
  const [reading, writing] = [new Latencies(), new Latencies()];
  const codes: Record<string, number> = {};
  let failed = 0;
  /** @param due time from which the latency counts */
  const operation = async (due: number): Promise<void> => {
    const reads = plan.readPart >= 1 || Math.random() < plan.readPart;
    const index = choose();
    try {
      await (reads ? asker.read(index) : asker.write(index, value));
      const took = performance.now() - due;
      all.add(took);
      (reads ? reading : writing).add(took);
    } catch (error) {
      const code = error instanceof Refused ? error.code : String(error);
      codes[code] = (codes[code] ?? 0) + 1;
      failed += 1;
    }
  };
  const cpuBefore = process.cpuUsage();
  const began = performance.now();
  const until = began + plan.seconds * 1_000;
  const loop = async (): Promise<void> => {
    while (performance.now() < until) await operation(performance.now());
  };
  await Promise.all(Array.from({ length: plan.loop.inFlight }, loop));
  const seconds = (performance.now() - began) / 1_000;
  const cpu = process.cpuUsage(cpuBefore);
  const [readLatency, writeLatency] = [reading.latency, writing.latency];
  return {
    done: {
      seconds,
      cpuMs: (cpu.user + cpu.system) / 1_000,
      answered: all.latency.count,
      failed,
      codes,
      latency: all.latency,
      readLatency,
      writeLatency,
      reads: readLatency.count,
      writes: writeLatency.count,
    },
  };
}

function throughClient({ addresses }: DriverPlan): Asker {
  const client = connect({ endpoints: addresses, timeoutMs, spreadReads: false });
  const refused = (error: unknown): never => {
    throw new Refused(error instanceof KeychainError ? error.reason : String(error));
  };
  return {
    read: (index) => client.get(keyOf(index)).catch(refused),
    write: (index, value) => client.put(keyOf(index), value).catch(refused),
    close: () => client.close(),
  };
}

/** Sends a unary call; rejects with Refused. */
type Ask = (path: string, message: Uint8Array) => Promise<Buffer>;

function throughGrpc(plan: DriverPlan): Asker {
  const { through, addresses, connections, valueBytes } = plan;
  const system = through === 'etcd' ? 'etcd' : 'keychaindb';
  const protocol = protocols[system];
  const clients = Array.from(
    { length: connections },
    (_, i) =>
      new Client(addresses[i % addresses.length] ?? '', ChannelCredentials.createInsecure(), {
        'grpc.use_local_subchannel_pool': 1,
        'grpc.enable_channelz': 0,
        'grpc.enable_retries': 0,
        'grpc.max_receive_message_length': -1,
      }),
  );
  const metadata = new Metadata();
  const same = (bytes: Buffer): Buffer => bytes;
  let turn = 0;
  const ask: Ask = (path, message) => {
    turn = (turn + 1) % clients.length;
    const deadline = Date.now() + timeoutMs;
    return new Promise((resolve, reject) => {
      clients[turn]?.makeUnaryRequest(
        path,
        same,
        same,
        Buffer.from(message.buffer, message.byteOffset, message.byteLength),
        metadata,
        { deadline },
        (error, answer) => {
          if (error === null && answer !== undefined) resolve(answer);
          else reject(new Refused(status[error?.code ?? status.UNKNOWN]));
        },
      );
    });
  };
  return {
    read: async (index) => {
      const answer = await ask(protocol.getPath, protocol.get(keyOf(index)));
      // Every key was written with a value of this size, so a read of another size is wrong.
      const found = protocol.found(answer);
      if (found?.byteLength !== valueBytes) throw new Refused('WRONG_VALUE');
    },
    write: (index, value) => ask(protocol.putPath, protocol.put(keyOf(index), value)),
    close: () => {
      for (const client of clients) client.close();
    },
  };
}
