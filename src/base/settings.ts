import { assert } from './assert.js';
import { memoryBounds } from './memory-bounds.js';
import { durationIn } from './typed-values.js';

/*
 * The settings of the roles. A row makes a flag (`authTokenTtl` is --auth-token-ttl), its variable and configuration key, its line in the
 * reference, and a field of the role's `settings`. Each role gets its settings whole, so only the code that reads a setting names it again.
 */

interface Row<Value> {
  readonly help: string;
  /** Where the help of `server` lists the flag. */
  readonly heading: 'Clients' | 'Storage';
  readonly default: Value;
  /** The default as the help shows it. */
  readonly defaultText?: string;
}

export interface SwitchSetting extends Row<boolean> {
  readonly kind: 'switch';
}

/** Its value is in bytes. */
export interface SizeSetting extends Row<number> {
  readonly kind: 'size';
  readonly bytesMax: number;
}

/** Its value is in milliseconds. */
export interface DurationSetting extends Row<number> {
  readonly kind: 'duration';
  /** The longest one, such as '24h'. */
  readonly most: string;
  /** A number without a unit means seconds, or else milliseconds and is refused below this one. */
  readonly bare: 'seconds' | { readonly leastMs: number };
}

export type Setting = SwitchSetting | SizeSetting | DurationSetting;
export type SettingTable = Readonly<Record<string, Setting>>;

export type SettingsOf<Table extends SettingTable> = {
  readonly [Name in keyof Table]: Table[Name] extends SwitchSetting ? boolean : number;
};

export function millisecondsIn(duration: string): number {
  const milliseconds = durationIn(duration);
  assert(milliseconds !== undefined, 'a setting names a duration', { duration });
  return milliseconds;
}

function lasting(defaultText: string): Pick<DurationSetting, 'kind' | 'default' | 'defaultText'> {
  return { kind: 'duration', default: millisecondsIn(defaultText), defaultText };
}

function defaultsOf<Table extends SettingTable>(table: Table): SettingsOf<Table> {
  const values = Object.entries(table).map(([name, row]) => [name, row.default]);
  return Object.fromEntries(values);
}

const authors = {
  help: 'Record the user, address and certificate name of each write in the log. --authors=false on all servers records none.',
  heading: 'Clients',
  kind: 'switch',
  default: true,
} satisfies Setting;

export const nodeSettings = {
  objectCacheBytes: {
    help: 'Limit the value cache to this size; 0 turns it off. Above a quarter of the limit, only cache misses make it grow.',
    heading: 'Storage',
    kind: 'size',
    default: Math.floor(memoryBounds.valueCache.all),
    defaultText: 'a quarter of the memory, at most 2GiB',
    bytesMax: 16 * 2 ** 30,
  },
  authTokenTtl: {
    help: 'Expire a login token that is unused for this long. A bare number means seconds, as in etcd.',
    heading: 'Clients',
    ...lasting('1h'),
    most: '365d',
    bare: 'seconds',
  },
  authors,
} satisfies SettingTable;

export const proxySettings = {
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

export const nodeDefaults: NodeSettings = defaultsOf(nodeSettings);
export const proxyDefaults: ProxySettings = defaultsOf(proxySettings);
