import { type Clock, pause } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { commandLine } from '../base/shell-command.js';
import { type AskStatus, statusOf } from '../coordinator/group.js';
import {
  type ClusterStatusResponse,
  CoordinatorService,
} from '../gen/keychaindb/v1/coordinator.js';
import type { StorageEngine } from '../log/engine/engine.js';
import { openLog } from '../log/open-log.js';
import { admittedIn, isOfOtherGroup, type Witness } from '../raft/admission.js';
import { isBlank, readDurable } from '../raft/durable-record.js';
import { clusterHeader } from '../rpc/guard.js';
import type { Network } from '../rpc/network.js';
import { askAll } from './ask-all.js';

export interface FreshCoordinator {
  readonly id: string;
  /** host:port at which the others reach it. */
  readonly address: string;
  readonly dataDir: string;
  /** Empty if this coordinator joins a running group. */
  readonly founders: ReadonlyMap<string, string>;
  readonly join?: readonly string[] | undefined;
  /** How an operator replaces this coordinator if its vote is lost. */
  readonly remedy: string;
  readonly ask: AskStatus;
}

/** Milliseconds that each other coordinator may take to say whether it knows this one, and between two rounds of asking. */
const askMs = 500;
const askPauseMs = 50;
/** Milliseconds after which this coordinator reports, once, that it still waits. */
const tellMs = 5_000;

/**
 * A coordinator with an empty folder asks the others whether it was one of them before. If so, its votes and acknowledged
 * entries are lost with its folder, and if it voted again, the group could lose committed entries (Raft §5.1, figure 2).
 * Returns the answers of the coordinators that answer; rejects with MEMBER_EXISTS or MEMBER_REMOVED.
 */
export async function refuseLostFolder(
  own: FreshCoordinator,
): Promise<readonly ClusterStatusResponse[]> {
  const { id, dataDir, remedy, ask } = own;
  const answers = await askAll(addressesOf(own), (address) => ask(address, askMs));
  if (answers.some((answer) => hasVoted(answer, own))) {
    for (const address of new Set(answers.map(({ members }) => members[id] ?? ''))) {
      await refuseTwin(own, address);
    }
    throw new KeychainError(
      'MEMBER_EXISTS',
      `${id} is a coordinator of this cluster already, and its data directory ${dataDir} is empty: what it voted for is lost. ${remedy}`,
    );
  }
  if (answers.some((answer) => isRemoved(answer, own))) {
    throw new KeychainError(
      'MEMBER_REMOVED',
      `${id} was removed from the coordinators, and its data directory ${dataDir} is empty. ${remedy}`,
    );
  }
  if (answers.some((answer) => isChanged(answer, own))) {
    throw new KeychainError(
      'MEMBER_EXISTS',
      `${id} founds a group that was changed since, and its data directory ${dataDir} is empty: nobody can say whether it took part before. ${remedy}`,
    );
  }
  return answers;
}

/**
 * Rejects with MEMBER_EXISTS if another process runs as this coordinator, at the address that the group knows: one id with
 * two votes could elect two leaders in one term. `registered`: '' if no address is known.
 */
export async function refuseTwin(
  { id, address, ask }: Pick<FreshCoordinator, 'id' | 'address' | 'ask'>,
  registered: string,
): Promise<void> {
  if (registered === '' || registered === address) return;
  const answer = await ask(registered, askMs).catch(() => undefined);
  if (answer === undefined || statusOf(id, answer)?.answered !== true) return;
  throw new KeychainError(
    'MEMBER_EXISTS',
    `${id} runs at ${registered}: choose another --id, with an empty --data-dir (a separate coordinator also needs --join)`,
  );
}

/**
 * Asks until enough other coordinators have said that they know nothing of this one; until then it takes no part. Resolves
 * with the newest term that they know. `tell`: called once if this takes long.
 */
export async function admission(
  own: FreshCoordinator,
  clock: Clock,
  tell: (message: string) => void,
): Promise<number> {
  const { id, dataDir, founders, join } = own;
  const since = clock.monotonic();
  let isTold = false;
  for (;;) {
    const answers = await refuseLostFolder(own);
    const term =
      join === undefined
        ? admittedIn([...founders.keys()], answers.map(witnessOf))
        : newest(answers);
    if (term !== undefined) return term;
    if (!isTold && clock.monotonic() - since > tellMs) {
      isTold = true;
      tell(
        `${id}'s data directory ${dataDir} is empty, and too few others say that ${id} is new (${answers.length} of ${addressesOf(own).length} answer): it takes no part yet. Start them; where they are gone for ever: ${commandLine(['cluster', 'remove'], [id])}, and another one under a new --id with --join`,
      );
    }
    await pause(clock, askPauseMs);
  }
}

/**
 * The newest term for a coordinator that joins: one answer is enough, since it gets its vote only when it has the log. An
 * answer that knows of no group doesn't count: it may come from this coordinator itself, through a proxy.
 */
function newest(answers: readonly ClusterStatusResponse[]): number | undefined {
  const terms = answers.flatMap(({ members, term }) =>
    Object.keys(members).length > 0 ? [term] : [],
  );
  return terms.length === 0 ? undefined : Math.max(...terms);
}

function witnessOf({ term, coordinators }: ClusterStatusResponse): Witness {
  return { term, voters: coordinators.flatMap(({ id, learner }) => (learner ? [] : [id])) };
}

function isChanged(answer: ClusterStatusResponse, { founders, join }: FreshCoordinator): boolean {
  return join === undefined && isOfOtherGroup([...founders.keys()], witnessOf(answer));
}

function addressesOf({ id, founders, join }: FreshCoordinator): readonly string[] {
  return join ?? [...founders].filter(([other]) => other !== id).map(([, address]) => address);
}

/**
 * Has this coordinator voted before? One that joined has its vote since it had the log. A founder has its vote from the
 * beginning, but may not have run yet.
 */
function hasVoted({ coordinators, heard }: ClusterStatusResponse, own: FreshCoordinator): boolean {
  if (own.join === undefined) return heard.includes(own.id);
  return coordinators.some((c) => c.id === own.id && !c.learner);
}

/** Was this founder removed from the group? A coordinator that has just begun to ask, too, knows of no group. */
function isRemoved({ coordinators }: ClusterStatusResponse, own: FreshCoordinator): boolean {
  if (own.join !== undefined || coordinators.length === 0) return false;
  return !coordinators.some((c) => c.id === own.id);
}

/**
 * Asks one coordinator for its own status. The network keeps the connection.
 * @param cluster in hex: coordinators of other clusters refuse
 */
export function askStatus(network: Network, cluster = ''): AskStatus {
  const headers = cluster === '' ? {} : { [clusterHeader]: cluster };
  return (address, timeoutMs) =>
    network.call(
      address,
      CoordinatorService.clusterStatus,
      { local: true },
      { timeoutMs, headers },
    );
}

/** Is it the store of a coordinator that has never taken part? */
export async function isBlankStore(engine: StorageEngine): Promise<boolean> {
  const { damage, ...store } = await openLog({ engine, fatal: () => undefined });
  return damage === undefined && isBlank(await readDurable(store));
}
