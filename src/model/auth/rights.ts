import { KeychainError } from '../../base/errors.js';
import { Access } from '../../gen/keychaindb/v1/auth.js';
import type { Need, Range } from './need.js';
import { rootName, type Users } from './users.js';

/** The keys that a user may read, and write: ranges in order, none of which touch. */
interface Rights {
  readonly isRoot: boolean;
  readonly read: readonly Range[];
  readonly write: readonly Range[];
}

const noRights: Rights = { isRoot: false, read: [], write: [] };

/** The rights are computed once for each user, and again after a change of the users. */
const known = new WeakMap<Users, Map<string, Rights>>();

function rightsOf(users: Users, name: string): Rights {
  let ofAll = known.get(users);
  if (ofAll === undefined) {
    ofAll = new Map();
    known.set(users, ofAll);
  }
  const found = ofAll.get(name);
  if (found !== undefined) return found;
  const roles = users.users.get(name)?.roles;
  if (roles === undefined) return noRights;
  const permissions = roles.flatMap((role) => users.roles.get(role)?.permissions ?? []);
  const rangesFor = (access: Access): readonly Range[] =>
    joined(
      permissions
        .filter((each) => each.access === access || each.access === Access.READ_WRITE)
        .map(({ from, to }) => ({ from, to })),
    );
  const rights = {
    isRoot: roles.includes(rootName),
    read: rangesFor(Access.READ),
    write: rangesFor(Access.WRITE),
  };
  ofAll.set(name, rights);
  return rights;
}

/** Joins ranges that overlap, or that follow each other without a gap. */
function joined(ranges: readonly Range[]): readonly Range[] {
  const all: Range[] = [];
  for (const range of [...ranges].sort((a, b) => Buffer.compare(a.from, b.from))) {
    const last = all.at(-1);
    if (last === undefined || (last.to !== undefined && isBefore(last.to, range.from))) {
      all.push(range);
    } else if (last.to !== undefined && (range.to === undefined || isBefore(last.to, range.to))) {
      all[all.length - 1] = { from: last.from, to: range.to };
    }
  }
  return all;
}

function isBefore(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) < 0;
}

/** Is every key of the range in one of these? A range without keys is. */
function isCovered(ranges: readonly Range[], { from, to }: Range): boolean {
  if (to !== undefined && !isBefore(from, to)) return true;
  // The last range that begins at or before this one.
  let [low, high] = [0, ranges.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    const begin = ranges[middle]?.from;
    if (begin !== undefined && isBefore(from, begin)) high = middle;
    else low = middle + 1;
  }
  const found = ranges[low - 1];
  if (found === undefined) return false;
  return found.to === undefined || (to !== undefined && !isBefore(found.to, to));
}

export function isRoot(users: Users, name: string): boolean {
  return rightsOf(users, name).isRoot;
}

/**
 * The first right that the user lacks, as an error; undefined: the user has all of them.
 * @param keysOf the keys that belong to a lease
 */
export function whyNotPermitted(
  users: Users,
  name: string,
  needs: readonly Need[],
  keysOf: (lease: string) => Iterable<Range>,
): KeychainError | undefined {
  const rights = rightsOf(users, name);
  if (rights.isRoot) return undefined;
  for (const need of needs) {
    if (need.to === 'administer') return noRoot(name);
    if ('lease' in need) {
      for (const keys of keysOf(need.lease)) {
        if (isCovered(rights[need.to], keys)) continue;
        return notPermitted(name, `may not ${need.to} every key of lease ${need.lease}`);
      }
    } else if (!isCovered(rights[need.to], need.keys)) {
      return notPermitted(name, `may not ${need.to} ${shown(need.keys)}`);
    }
  }
  return undefined;
}

export function noRoot(name: string): KeychainError {
  return notPermitted(name, `has not the role ${rootName}`);
}

export function notPermitted(name: string, why: string): KeychainError {
  return new KeychainError(
    'NOT_PERMITTED',
    `user ${name} ${why}: an operator can give the right with \`keychaindb role grant\`; nothing was applied`,
  );
}

/** Long keys are cut: the client knows them. */
const shownBytesMax = 64;

function shown({ from, to }: Range): string {
  const isOne = to?.byteLength === from.byteLength + 1 && to.at(-1) === 0;
  if (isOne && to !== undefined && Buffer.compare(from, to.subarray(0, -1)) === 0)
    return quoted(from);
  if (to === undefined && from.byteLength === 0) return 'all keys';
  if (to === undefined) return `all keys from ${quoted(from)} on`;
  return `all keys from ${quoted(from)} to ${quoted(to)}`;
}

function quoted(key: Uint8Array): string {
  const text = Buffer.from(key.subarray(0, shownBytesMax)).toString();
  return JSON.stringify(key.byteLength > shownBytesMax ? `${text}…` : text);
}
