import { pause } from '../../base/clock.js';
import { isUnanswered, KeychainError } from '../../base/errors.js';
import { StandbyMode } from '../../gen/keychaindb/v1/auth.js';
import {
  compareAccounts,
  compareChanges,
  compareKeys,
  comparePasswords,
  revisionsIn,
  withRemedy,
} from './compare.js';
import { FenceGuard } from './fence-guard.js';
import { Fences } from './fences.js';
import { copyLeases, EtcdKeepAlives, ttlsIn } from './leases.js';
import { type Direction, type MoveOptions, type OwnState, stateOfMove } from './stores.js';

/*
 * Fence, drain, compare, open (M3). Each change of our mode names the term that it expects, so of several runs only the newest can open
 * a store, and a request of a killed run cannot take effect after a later run has begun. fences.ts has the argument for etcd.
 */

const { ACTIVE, FOLLOWING, FENCED } = StandbyMode;
const lagMsMax = 1_000;
const lagTries = 5;
/** Milliseconds that the follower gets while nobody can write. */
const drainMs = 5_000;
const pollMs = 10;

export interface Switched {
  /** The last revision before the switch. */
  readonly revision: number;
  /** Milliseconds from this run's fence to the opening. Absent: the store had the writes before. */
  readonly pauseMs?: number;
}

export async function switchToKeychainDB(options: MoveOptions): Promise<Switched> {
  const { ours, etcd, clock, say } = options;
  const found = await stateOfMove(options);
  if (found.mode === FENCED) return open(options, ACTIVE, found);
  const fences = await Fences.of(options);
  if (found.mode === ACTIVE) {
    // The fence may have fallen since the run that opened KeychainDB. An etcd that is gone needs none.
    await new FenceGuard(options, fences).check(found).catch((thrown: unknown) => {
      if (!isUnanswered(thrown)) throw thrown;
    });
    return { revision: found.revision };
  }
  if ((await fences.terms()).length > 0)
    say(
      'an earlier switch has fenced etcd: this one finishes it, and `--to etcd` would call it off',
    );
  const direction = { source: etcd, copy: ours };
  const compared = await prepare(options, direction, new EtcdKeepAlives(options));
  const { term } = await ours.setMode(FOLLOWING, { term: found.term });
  const fencedAt = clock.monotonic();
  const fenceAndDrain = async (): Promise<number> => {
    await fences.raise(term);
    const last = await drain(options, direction, { compared, term });
    if (!(await fences.terms()).includes(term) || !(await etcd.refusesWrites()))
      throw new KeychainError('CONDITION_FAILED', 'somebody has lifted the fence of etcd');
    return last;
  };
  const lift = (): Promise<void> => fences.liftThrough(term);
  const revision = await fenceAndDrain().catch((thrown) => callOff(options, thrown, lift));
  await open(options, ACTIVE, { term, revision }).catch((thrown: KeychainError) =>
    thrown.reason === 'CONDITION_FAILED' ? callOff(options, thrown, lift) : Promise.reject(thrown),
  );
  return { revision, pauseMs: clock.monotonic() - fencedAt };
}

export async function switchToEtcd(options: MoveOptions): Promise<Switched> {
  const { ours, etcd } = options;
  const found = await stateOfMove(options);
  const fences = await Fences.of(options);
  const isFenced = (await fences.terms()).length > 0;
  if (found.mode === FOLLOWING) {
    const { term } = await ours.setMode(FOLLOWING, { term: found.term });
    await fences.liftThrough(term);
    return { revision: await etcd.newestRevision() };
  }
  if (isFenced) {
    const message =
      'etcd is fenced, and gets no changes: close it to its clients, and start `keychaindb move follow --etcd-is-closed` first';
    throw new KeychainError('CONDITION_FAILED', message);
  }
  const direction = { source: ours, copy: etcd };
  const keepAlives = new EtcdKeepAlives(options);
  const compared = await prepare(options, direction, keepAlives);
  return handOver(options, found, async ({ term }) => {
    await drain(options, direction, { compared, term });
    // A client counts its TTL from its last keepalive at KeychainDB.
    await keepAlives.renew(true);
  });
}

/** Fences KeychainDB, lets `complete` make etcd equal, and leaves KeychainDB as a standby. */
export async function handOver(
  options: MoveOptions,
  { term }: OwnState,
  complete: (fenced: OwnState) => Promise<void>,
): Promise<Switched> {
  const { ours, clock } = options;
  const fences = await Fences.of(options);
  const fencedAt = clock.monotonic();
  const fenced = await ours.setMode(FENCED, { term }).catch(withUnknownOutcome);
  await complete(fenced).catch((thrown) =>
    callOff(options, thrown, () => ours.setMode(ACTIVE, fenced)),
  );
  const { revision } = await open(options, FOLLOWING, fenced);
  // A follower that guards the fence may have raised it meanwhile.
  await fences.liftThrough(term).catch(withUnknownOutcome);
  return { revision, pauseMs: clock.monotonic() - fencedAt };
}

/** Opens a standby without etcd. Clients may know revisions that were never copied, so the revision is bumped (R27). */
export async function openWithoutEtcd(options: MoveOptions): Promise<Switched> {
  const { ours, etcd } = options;
  const found = await stateOfMove(options);
  if (found.mode === ACTIVE) return { revision: found.revision };
  if (
    await etcd.newestRevision().then(
      () => true,
      (thrown) => !isUnanswered(thrown),
    )
  )
    throw new KeychainError(
      'CONDITION_FAILED',
      'etcd answers: switch without --etcd-is-lost, or stop all its members',
    );
  const revision = found.mode === FOLLOWING ? await ours.bump() : found.revision;
  return open(options, ACTIVE, { term: found.term, revision });
}

/** All checks that need no fence. Resolves with a recent revision at which the stores are equal. */
async function prepare(
  options: MoveOptions,
  direction: Direction,
  keepAlives: EtcdKeepAlives,
): Promise<number> {
  const { say } = options;
  try {
    const after = await awaitSmallLag(options, direction);
    const keys = await compareKeys(options, after);
    await checkLeases(options, direction);
    // No lease may run out in etcd before the follower keeps it alive.
    await keepAlives.renew();
    const users = await compareAccounts(options);
    const setInBoth = users === 0 ? [] : await comparePasswords(options);
    const through = await awaitSmallLag(options, direction);
    await compareChanges(options, { after, through });
    say(`${keys} keys and ${users} users are equal in both stores`);
    if (setInBoth.length > 0)
      say(`passwords that were set in both stores are not compared: ${setInBoth.join(', ')}`);
    options.signal.throwIfAborted();
    return through;
  } catch (thrown) {
    // A compaction during the comparison only needs another run.
    throw KeychainError.from(thrown).reason === 'COPIES_DIFFER'
      ? withRemedy(thrown, direction)
      : thrown;
  }
}

/** No watch shows that a lease was granted again with another TTL. */
async function checkLeases({ say }: MoveOptions, { source, copy }: Direction): Promise<void> {
  const [ttls, copied] = await Promise.all([ttlsIn(source), ttlsIn(copy)]);
  let shortest: number | undefined;
  for (const [id, ttl] of ttls) {
    shortest = Math.min(ttl, shortest ?? ttl);
    if ((copied.get(id) ?? ttl) >= ttl) continue;
    const message = `the lease ${id} lasts ${ttl} s in ${source.name}, and only ${copied.get(id)} s in ${copy.name}: switch after it has ended`;
    throw new KeychainError('CONDITION_FAILED', message);
  }
  if (shortest !== undefined)
    say(
      `the shortest of ${ttls.size} leases lasts ${shortest} s: its client must leave ${source.name}, and reach ${copy.name}, within that time`,
    );
}

/** Resolves with a revision that both stores have. */
async function awaitSmallLag(options: MoveOptions, direction: Direction): Promise<number> {
  for (let tries = 0; tries < lagTries; tries += 1) {
    const { newest } = await revisionsIn(direction);
    if (await reaches(options, direction, { revision: newest, withinMs: lagMsMax })) return newest;
  }
  const message = `${direction.copy.name} is more than ${lagMsMax / 1_000} s behind: see that \`keychaindb move follow\` runs, and let it catch up`;
  throw new KeychainError('MEMBER_BEHIND', message);
}

/** Does the copy get this revision in time? */
export async function reaches(
  { clock, signal }: MoveOptions,
  { copy }: Direction,
  { revision, withinMs }: { readonly revision: number; readonly withinMs: number },
): Promise<boolean> {
  const until = clock.monotonic() + withinMs;
  while ((await copy.newestRevision()) < revision) {
    signal.throwIfAborted();
    if (clock.monotonic() > until) return false;
    await pause(clock, pollMs);
  }
  return true;
}

/** Behind the fence: waits for the last revision, and resolves with it. */
async function drain(
  options: MoveOptions,
  direction: Direction,
  { compared, term }: { readonly compared: number; readonly term: number },
): Promise<number> {
  const revision = await direction.source.newestRevision();
  if (!(await reaches(options, direction, { revision, withinMs: drainMs }))) {
    const message = `${direction.copy.name} has not got revision ${revision} within ${drainMs / 1_000} s: see that \`keychaindb move follow\` runs`;
    throw new KeychainError('MEMBER_BEHIND', message);
  }
  const steps = [
    compareChanges(options, { after: compared, through: revision }),
    copyLeases(direction, term, options),
  ];
  // A failure lifts the fence, and no step may still run then.
  await Promise.allSettled(steps);
  await Promise.all(steps);
  if ((await revisionsIn(direction)).newest === revision) return revision;
  throw new KeychainError(
    'CONDITION_FAILED',
    `${direction.source.name} has taken a write: somebody has lifted its fence`,
  );
}

async function open(
  { ours }: MoveOptions,
  mode: StandbyMode,
  expected: Pick<OwnState, 'term' | 'revision'>,
): Promise<Switched> {
  const { revision } = await ours.setMode(mode, expected).catch(withUnknownOutcome);
  return { revision };
}

function withUnknownOutcome(thrown: unknown): never {
  const { reason, message } = KeychainError.from(thrown);
  if (reason === 'CONDITION_FAILED') throw thrown;
  throw new KeychainError(
    reason,
    `${message}. Perhaps neither store takes writes now: run this command again`,
  );
}

/** Lifts the fence of a switch that has opened nothing, and rejects with its error. */
async function callOff(
  { say }: MoveOptions,
  thrown: unknown,
  lift: () => Promise<unknown>,
): Promise<never> {
  await lift().then(
    () => say('the switch is called off, and its fence is lifted'),
    (error: unknown) =>
      say(
        `the fence may still stand (${KeychainError.from(error).message}): run this command again`,
      ),
  );
  throw thrown;
}
