import { fromMapKey } from '../base/bytes.js';
import { keyText } from '../base/key-text.js';
import { watchesMax } from '../base/memory-bounds.js';
import { encoded } from '../base/message-writer.js';
import { AuthState, Role, User } from '../gen/keychaindb/v1/auth.js';
import type { NearLimit, NearLimits } from '../gen/keychaindb/v1/coordinator.js';
import { usersBytesMax } from '../model/auth/change.js';
import { toState, type Users } from '../model/auth/users.js';
import { nearShare } from '../model/operations/limits.js';
import type { MeasuredScope } from './fullest-quota.js';
import { formerKeys } from './ledger/leases.js';
import type { Leases } from './ledger/ledger.js';
import { leasesMax } from './protocol/limits.js';

/* The limits that a node is near to, and who uses them. Its heartbeats take them to `status`. */

/** Keys from which the heaviest prefix is estimated. */
export const sampleMax = 1_000;
/** Milliseconds for which a report is reused. */
const reportMs = 2_000;

/** A key, and the number of items that it stands for. */
export type Sample = Iterable<readonly [key: string, weight: number]>;

export interface Usage {
  readonly leases: Pick<Leases, 'granted'>;
  readonly users: Users;
  readonly keys: { readonly count: number; readonly max: number; sample(): Sample };
  readonly watches: { readonly count: number; keys(): Iterable<string> };
  /** Only the head looks for it. */
  readonly fullestQuota?: MeasuredScope | undefined;
}

export class LimitWatch {
  /** As of the last report. */
  all: Limits = {};
  #report: NearLimits | undefined;
  #until = Number.NEGATIVE_INFINITY;

  /** @param now monotonic milliseconds */
  report(now: number, usage: () => Usage): NearLimits | undefined {
    if (now < this.#until) return this.#report;
    const present = usage();
    const limits = nearLimits(present);
    this.all = limitsOf(present);
    this.#report = limits.length === 0 ? undefined : { limits };
    this.#until = now + reportMs;
    return this.#report;
  }
}

type Heaviest = Pick<NearLimit, 'heaviest' | 'heaviestShare'>;

/** The limits at which a node refuses requests, other than those of space and the quotas. */
export function limitsOf({ leases, keys, users, watches }: Usage) {
  return {
    leases: { used: leases.granted.size, max: leasesMax },
    keys: { used: keys.count, max: keys.max },
    users: { used: bytesOfUsers(users), max: usersBytesMax },
    watches: { used: watches.count, max: watchesMax },
  } as const satisfies Limits;
}

export type Limits = Readonly<Record<string, Pick<NearLimit, 'used' | 'max'>>>;

export function nearLimits(usage: Usage): readonly NearLimit[] {
  const { leases, users, keys, watches, fullestQuota } = usage;
  const near = (name: string, { used, max }: Limits[string], find: () => Heaviest): NearLimit[] =>
    used < nearShare * max ? [] : [{ name, used, max, ...find() }];
  const { granted } = leases;
  const limits = limitsOf(usage);
  const ofQuota = ({ prefix, quota, keys, bytes }: MeasuredScope): NearLimit[] => {
    const find = (): Heaviest => ({ heaviest: keyText(fromMapKey(prefix)), heaviestShare: 1 });
    return [
      ...near('quota-keys', { used: keys, max: quota.maxKeys ?? Infinity }, find),
      ...near('quota-bytes', { used: bytes, max: quota.maxBytes ?? Infinity }, find),
    ];
  };
  return [
    ...near('leases', limits.leases, () => {
      // A lease without a key counts for the key that it had.
      const sample = sampleOf(granted.values(), granted.size, (lease) => {
        return lease.keys.values().next().value ?? formerKeys.get(lease);
      });
      return heaviestPrefix(sample, granted.size);
    }),
    ...near('keys', limits.keys, () => heaviestPrefix(keys.sample(), keys.count)),
    ...near('users', limits.users, () => heaviestRole(users, limits.users.used)),
    ...near('watches', limits.watches, () =>
      heaviestPrefix(sampleOf(watches.keys(), watches.count, String), watches.count),
    ),
    ...(fullestQuota === undefined ? [] : ofQuota(fullestQuota)),
  ];
}

/** Takes one item of each stride, at a place that varies: the items of a few programs may alternate. */
function* sampleOf<Item>(
  items: Iterable<Item>,
  count: number,
  keyOf: (item: Item) => string | undefined,
): Sample {
  const stride = Math.ceil(count / sampleMax);
  let at = 0;
  for (const item of items) {
    const place = Math.floor(((Math.floor(at / stride) * goldenRatio) % 1) * stride);
    const key = at % stride === place ? keyOf(item) : undefined;
    if (key !== undefined) yield [key, stride];
    at += 1;
  }
}

const goldenRatio = (1 + Math.sqrt(5)) / 2;

/** As in `keychaindb top`, a prefix ends with the first or second slash or colon. The longer one wins if it has most of the shorter one. */
function heaviestPrefix(sample: Sample, total: number): Heaviest {
  const [short, long] = [new Map<string, number>(), new Map<string, number>()];
  for (const [key, weight] of sample) {
    const [both = '', first = ''] = /^(.[^/:]*[/:])(?:[^/:]*[/:])?/s.exec(key.slice(0, 96)) ?? [];
    add(short, first, weight);
    add(long, both, weight);
  }
  const outer = largest([...short]);
  const inner = largest(
    [...long].filter(([prefix]) => outer[0] !== '' && prefix.startsWith(outer[0])),
  );
  const [prefix, weight] = 2 * inner[1] > outer[1] ? inner : outer;
  return { heaviest: keyText(fromMapKey(prefix)), heaviestShare: Math.min(1, weight / total) };
}

/** A role counts with its permissions and its users. */
function heaviestRole({ users, roles }: Users, total: number): Heaviest {
  const bytes = new Map<string, number>();
  for (const role of roles.values()) add(bytes, role.name, encoded(Role, role).length);
  for (const user of users.values()) {
    const { length } = encoded(User, user);
    for (const role of user.roles) add(bytes, role, length);
  }
  const [heaviest, weight] = largest([...bytes]);
  return { heaviest, heaviestShare: weight / total };
}

const knownBytes = new WeakMap<Users, number>();

function bytesOfUsers(users: Users): number {
  const bytes = knownBytes.get(users) ?? encoded(AuthState, toState(users)).length;
  knownBytes.set(users, bytes);
  return bytes;
}

function add(sums: Map<string, number>, name: string, weight: number): void {
  sums.set(name, (sums.get(name) ?? 0) + weight);
}

function largest(sums: readonly (readonly [string, number])[]): readonly [string, number] {
  return sums.reduce((best, each) => (each[1] > best[1] ? each : best), ['', 0]);
}
