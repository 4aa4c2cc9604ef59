import { assert } from './assert.js';
import {
  keyBytesCeiling,
  keyBytesMaxDefault,
  txnOperationsMax,
  txnPartsMax,
  valueBytesCeiling,
  valueBytesMaxDefault,
} from './limits.js';
import { memoryBounds } from './memory-bounds.js';
import { durationIn } from './typed-values.js';

/*
 * The settings of the roles. A row makes a flag (`authTokenTtl` is --auth-token-ttl), its variable and configuration key, its line in the
 * reference, and a field of the role's `settings`. Each role gets its settings whole, so only the code that reads a setting names it again.
 */

interface Row<Value> {
  readonly help: string;
  /** Where the help of `server` lists the flag. */
  readonly heading: 'Clients' | 'Limits' | 'Storage';
  readonly default?: Value;
  /** The default as the help shows it. */
  readonly defaultText?: string;
}

export interface SwitchSetting extends Row<boolean> {
  readonly kind: 'switch';
}

/** A number of bytes, a whole number, or a fraction. */
export interface NumberSetting extends Row<number> {
  readonly kind: 'bytes' | 'count' | 'part';
  readonly range: readonly [least: number, most?: number];
}

/** Its value is in milliseconds. */
export interface DurationSetting extends Row<number> {
  /** The help shows this word as the flag's value. */
  readonly kind: 'duration' | 'time';
  /** The longest one, such as '24h'. */
  readonly most: string;
  /** A number without a unit means seconds, or else milliseconds and is refused below this one. */
  readonly bare: 'seconds' | { readonly leastMs: number };
}

export type Setting = SwitchSetting | NumberSetting | DurationSetting;
export type SettingTable = Readonly<Record<string, Setting>>;

type WithDefault<Table> = {
  [Name in keyof Table]: Table[Name] extends { default: unknown } ? Name : never;
}[keyof Table];

type DefaultsOf<Table> = {
  readonly [Name in WithDefault<Table>]: Table[Name] extends SwitchSetting ? boolean : number;
};

export type SettingsOf<Table> = DefaultsOf<Table> & {
  readonly [Name in Exclude<keyof Table, WithDefault<Table>>]?: number | undefined;
};

export function millisecondsIn(duration: string): number {
  const milliseconds = durationIn(duration);
  assert(milliseconds !== undefined, 'a setting names a duration', { duration });
  return milliseconds;
}

function lasting(defaultText: string): { kind: 'duration'; default: number; defaultText: string } {
  return { kind: 'duration', default: millisecondsIn(defaultText), defaultText };
}

export function defaultsOf<Table extends SettingTable>(table: Table): DefaultsOf<Table> {
  const values = Object.entries(table).map(([name, row]) => [name, row.default]);
  return Object.fromEntries(values);
}

const authors = {
  help: 'Record the user, address and certificate name of each write in the log. --authors=false on all servers records none.',
  heading: 'Clients',
  kind: 'switch',
  default: true,
} satisfies Setting;

/** The same on every node and proxy of a cluster. */
export const limitSettings = {
  keyBytesMax: {
    help: 'Refuse longer keys. The limit may be up to 64KiB.',
    heading: 'Limits',
    kind: 'bytes',
    range: [1, keyBytesCeiling],
    default: keyBytesMaxDefault,
  },
  valueBytesMax: {
    help: 'Refuse larger values. The limit may be up to 10MiB.',
    heading: 'Limits',
    kind: 'bytes',
    range: [1, valueBytesCeiling],
    default: valueBytesMaxDefault,
  },
  maxRequestBytes: {
    help: "Refuse larger requests in etcd's API. This also sets --value-bytes-max.",
    heading: 'Limits',
    kind: 'bytes',
    range: [1, valueBytesCeiling],
  },
  maxTxnOps: {
    help: `Allow this many comparisons in a transaction, and as many operations in each branch. The default is ${txnOperationsMax}.`,
    heading: 'Limits',
    kind: 'count',
    range: [1, txnPartsMax],
  },
} satisfies SettingTable;

/** How far a node's log may grow. A start reads all of it. */
export const logSettings = {
  logBytesMax: {
    help: 'Compact the older half of the history when the log exceeds this size.',
    heading: 'Storage',
    kind: 'bytes',
    range: [1 << 20],
    default: 4 * 2 ** 30,
    defaultText: '4GiB',
  },
  logEntriesMax: {
    help: 'Compact the older half of the history when the log has more entries than this.',
    heading: 'Storage',
    kind: 'count',
    range: [2],
    default: 10_000_000,
  },
  historyAge: {
    help: 'Compact revisions older than this, such as 1h. By default they stay until the log is full.',
    heading: 'Storage',
    kind: 'duration',
    most: '365d',
    bare: { leastMs: 1_000 },
  },
  historyRevisions: {
    help: 'Compact all but this many revisions every five minutes, and sooner if space is short.',
    heading: 'Storage',
    kind: 'count',
    range: [1],
  },
  compactionShare: {
    help: 'Spend this fraction of the time on checkpoints, freeing space and members that catch up.',
    heading: 'Storage',
    kind: 'part',
    range: [0.01, 1],
    default: 0.2,
  },
  quotaBytes: {
    help: 'Refuse writes that would grow the data and its history beyond this size. By default, and with 0, there is no quota.',
    heading: 'Storage',
    kind: 'bytes',
    range: [0],
  },
} satisfies SettingTable;

export const compareSettings = {
  compareInterval: {
    help: 'Wait this long between two background checks of the store, and between two comparisons with a neighbour.',
    heading: 'Storage',
    kind: 'time',
    default: 60_000,
    most: '24h',
    bare: { leastMs: 0 },
  },
  compareShare: {
    help: 'Spend this fraction of the time on background checks and comparisons; 0 turns both off.',
    heading: 'Storage',
    kind: 'part',
    range: [0, 1],
    default: 0.02,
  },
} satisfies SettingTable;

export const nodeSettings = {
  ...limitSettings,
  ...compareSettings,
  objectCacheBytes: {
    help: 'Limit the value cache to this size; 0 turns it off. Above a quarter of the limit, only cache misses make it grow.',
    heading: 'Storage',
    kind: 'bytes',
    default: Math.floor(memoryBounds.valueCache.all),
    defaultText: 'a quarter of the memory, at most 2GiB',
    range: [0, 16 * 2 ** 30],
  },
  authTokenTtl: {
    help: 'Expire a login token that is unused for this long. A bare number means seconds, as in etcd.',
    heading: 'Clients',
    ...lasting('1h'),
    most: '365d',
    bare: 'seconds',
  },
  authors,
  ...logSettings,
} satisfies SettingTable;

export const proxySettings = {
  ...limitSettings,
  authors,
  watchProgressNotifyInterval: {
    help: 'Notify an idle etcd watch that has progress_notify at this interval.',
    heading: 'Clients',
    // The interval that kubeadm gives etcd.
    ...lasting('5s'),
    most: '24h',
    bare: { leastMs: 100 },
  },
} satisfies SettingTable;

export type NodeSettings = SettingsOf<typeof nodeSettings>;
export type ProxySettings = SettingsOf<typeof proxySettings>;

export const nodeDefaults = defaultsOf(nodeSettings);
export const proxyDefaults = defaultsOf(proxySettings);
