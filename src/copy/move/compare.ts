import { createHash } from 'node:crypto';
import { equalBytes, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { mergeByKey } from '../../base/sequences.js';
import type { KeyValue } from '../../gen/mvccpb/kv.js';
import { rootName } from '../../model/auth/users.js';
import { permissionText } from '../import/accounts.js';
import type { Accounts } from '../import/source.js';
import { revisionsOf } from './revisions.js';
import type { Direction, MoveOptions, Store } from './stores.js';

/* Each comparison rejects with COPIES_DIFFER, and names the first difference. */

const fields = ['lease', 'version', 'createRevision', 'modRevision'] as const;
/** Milliseconds that a watch may take for a revision that its store has. */
const watchMs = 20_000;

/** Resolves with the number of keys. @param most stop after so many */
export async function compareKeys(
  { ours, etcd, signal, progress }: MoveOptions,
  revision: number,
  most = Number.POSITIVE_INFINITY,
): Promise<number> {
  const total = Math.min(await ours.keyCount(revision), most);
  let count = 0;
  progress('keys compared', count, total);
  for await (const { key, left, right } of mergeByKey(
    ours.entries(revision),
    etcd.entries(revision),
  )) {
    signal.throwIfAborted();
    if (count === most) break;
    const difference = differenceOf(left, right);
    if (difference !== undefined)
      throw new KeychainError(
        'COPIES_DIFFER',
        `at revision ${revision}, ${difference} ${quoted(key)}`,
      );
    count += 1;
    progress('keys compared', count, total);
  }
  return count;
}

function differenceOf(our: KeyValue | undefined, their: KeyValue | undefined): string | undefined {
  if (!our || !their) return `${our ? 'etcd' : 'KeychainDB'} lacks the key`;
  const field = equalBytes(our.value, their.value)
    ? fields.find((name) => our[name] !== their[name])
    : 'value';
  return field && `the stores differ in the ${field} of`;
}

export function quoted(key: Uint8Array): string {
  return JSON.stringify(Buffer.from(key.subarray(0, 200)).toString());
}

interface Revisions {
  readonly after: number;
  readonly through: number;
}

/** Stores that were equal are still equal if they have had the same changes since. Both must have these revisions. */
export async function compareChanges(options: MoveOptions, revisions: Revisions): Promise<void> {
  const { after, through } = revisions;
  if (through <= after) return;
  const [own, theirs] = await Promise.all(
    [options.ours, options.etcd].map((store) => hashOfChanges(store, revisions, options)),
  );
  if (own !== theirs)
    throw new KeychainError(
      'COPIES_DIFFER',
      `the stores differ in their revisions ${after + 1} to ${through}`,
    );
}

async function hashOfChanges(
  store: Store,
  { after, through }: Revisions,
  { clock }: MoveOptions,
): Promise<string> {
  const hash = createHash('sha256');
  const silence = new AbortController();
  let cancel = clock.after(watchMs, () => silence.abort());
  try {
    for await (const { revision, puts, deletions } of revisionsOf(
      store,
      after + 1,
      silence.signal,
    )) {
      const last = new Map(deletions.map(({ key }) => [toMapKey(key), '']));
      for (const { key, value, lease } of puts)
        last.set(toMapKey(key), `${lease} ${createHash('sha256').update(value).digest('hex')}`);
      hash.update(JSON.stringify([revision, [...last].sort(([a], [b]) => (a < b ? -1 : 1))]));
      if (revision >= through) return hash.digest('hex');
      cancel();
      cancel = clock.after(watchMs, () => silence.abort());
    }
  } finally {
    cancel();
  }
  throw new KeychainError(
    'NOT_SERVING',
    `${store.name} has not sent its changes through revision ${through}`,
  );
}

/** Resolves with the revision of each store. The copy is asked first, so it is ahead only if somebody else has written to it. */
export async function revisionsIn({
  source,
  copy,
}: Direction): Promise<{ readonly copied: number; readonly newest: number }> {
  const copied = await copy.newestRevision();
  const newest = await source.newestRevision();
  if (copied <= newest) return { copied, newest };
  throw new KeychainError(
    'COPIES_DIFFER',
    `${copy.name} has revision ${copied}, and ${source.name} only ${newest}`,
  );
}

/** Rejects with CONDITION_FAILED, because the operator can repair this. Resolves with the number of users. */
export async function compareAccounts({ ours, etcd }: MoveOptions): Promise<number> {
  const accounts = await ours.accounts();
  const [own, theirs] = [factsOf(accounts), factsOf(await etcd.accounts())];
  const differing = [...new Set([...own.keys(), ...theirs.keys()])].filter(
    (name) => own.get(name) !== theirs.get(name),
  );
  if (differing.length === 0) return accounts.users.length;
  const message = `the stores differ in ${differing.slice(0, 10).join(', ')}: changes of users and roles are not copied, so make them in both stores`;
  throw new KeychainError('CONDITION_FAILED', message);
}

/**
 * Rejects with CONDITION_FAILED if a password has changed in only one store: the old one would work again. Resolves with the users whose
 * password was set in both. Their two hashes have different salts, so nothing tells whether the passwords are equal.
 */
export async function comparePasswords({ ours, etcd }: MoveOptions): Promise<readonly string[]> {
  const [own, theirs] = [[...(await ours.passwordSalts())], await etcd.passwordSalts()];
  const changedIn = Object.groupBy(own, ([name, { bcrypt, isReplaced }]) => {
    const isNewInEtcd = bcrypt !== theirs.get(name)?.bcrypt;
    if (isReplaced) return isNewInEtcd ? 'both' : 'KeychainDB';
    return isNewInEtcd ? 'etcd' : 'neither';
  });
  const namesOf = (store: keyof typeof changedIn): readonly string[] =>
    changedIn[store]?.map(([name]) => name) ?? [];
  for (const [store, other] of [
    ['etcd', 'keychaindb'],
    ['KeychainDB', 'etcdctl'],
  ] as const) {
    const names = namesOf(store).slice(0, 10).join(', ');
    const message = `the password of ${names} has changed only in ${store}: set it with \`${other} user passwd\`, too`;
    if (names !== '') throw new KeychainError('CONDITION_FAILED', message);
  }
  return namesOf('both');
}

function factsOf({ isEnabled, users, roles }: Accounts): ReadonlyMap<string, string> {
  const text = (all: readonly string[]): string => JSON.stringify([...new Set(all)].sort());
  return new Map([
    ['whether auth is enabled', `${isEnabled}`],
    ...users.map((user) => [`the user ${user.name}`, text(user.roles)] as const),
    ...roles
      .filter(({ name }) => name !== rootName)
      .map(
        ({ name, permissions }) =>
          [`the role ${name}`, text(permissions.map(permissionText))] as const,
      ),
  ]);
}

/** Adds the remedy to an error after which the copy cannot be exact again. */
export function withRemedy(thrown: unknown, { copy }: Direction): KeychainError {
  const error = KeychainError.from(thrown);
  if (error.reason !== 'COPIES_DIFFER' && error.reason !== 'COMPACTED') return error;
  const remedy =
    copy.name === 'etcd'
      ? 'the way back is now `keychaindb move switch --to etcd --copy`'
      : 'check --etcd, or restore a new snapshot of etcd with --standby';
  return new KeychainError(
    error.reason,
    `${error.message}. ${copy.name} cannot be an exact copy any more: ${remedy}`,
  );
}
