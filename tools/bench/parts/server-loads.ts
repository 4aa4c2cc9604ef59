import { type DriverPlan, drive } from '../generators/driver.js';
import type { Door } from '../systems/system.js';
import type { Settings } from '../trials/settings.js';
import { type Trial, trial } from '../trials/trial.js';
import { httpRuns, planOf, unaryOfManyKeys, unaryReads, unaryWrites } from './contenders.js';

/** Connections, and calls in flight on each. */
const most = { connections: 8, streams: 16 };
const httpConnections = { connections: 32, streams: 1 };
const inFlightOfClient = 256;
/** Each trial has a new client process, and V8 compiles its code during these seconds. */
const clientWarmUpSeconds = 3;

type Run = (door: Door) => Promise<Trial>;

/** A load for all systems; etcd may have another load. */
export interface Load {
  readonly name: string;
  readonly run: Run;
  readonly ofEtcd?: Run;
}

type Loads = Readonly<Record<'many' | 'some' | 'lone' | 'oneKey' | 'http' | 'client', Load>>;

/** The largest load comes first, because it warms the systems up fastest. */
export function loadsOf(kind: 'reads' | 'writes', settings: Settings): Loads {
  const isRead = kind === 'reads';
  const calls = (load: typeof most): Load => ({
    name: `${kind}, ${load.connections * load.streams} in flight`,
    run: (door) => unaryOfManyKeys(door, { ...settings, ...load }, kind),
  });
  const clientPlan = (door: Door): DriverPlan => ({
    ...planOf(door, settings),
    through: 'client',
    readPart: isRead ? 1 : 0,
    loop: { inFlight: inFlightOfClient },
    warmUpSeconds: clientWarmUpSeconds,
  });
  return {
    many: calls(most),
    some: calls({ connections: 4, streams: 4 }),
    lone: calls({ connections: 1, streams: 1 }),
    oneKey: {
      name: `${kind} of one key, 128 in flight`,
      run: (door) => (isRead ? unaryReads : unaryWrites)(door, { ...settings, ...most }),
    },
    http: {
      name: `HTTP JSON ${kind}, 32 in flight`,
      run: (door) => httpRuns(door, { ...settings, ...httpConnections }, isRead ? 'read' : 'write'),
    },
    client: {
      name: `${kind} by the TypeScript client, ${inFlightOfClient} in flight; etcd: unary, 128`,
      run: (door) => trial(door, (begin) => drive(clientPlan(door), settings.node, begin)),
      ofEtcd: calls(most).run,
    },
  };
}
