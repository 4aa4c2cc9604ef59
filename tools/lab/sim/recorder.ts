import { noBytes } from '../../../src/base/bytes.js';
import { KeychainError } from '../../../src/base/errors.js';
import type { RangeResponse } from '../../../src/gen/keychaindb/v1/kv.js';
import type { RequestId } from '../../../src/gen/keychaindb/v1/log.js';
import type { Key, Transaction, TxnStep } from '../../../src/model/operations/transaction.js';
import { check } from '../base/check.js';
import { assertRevisions } from '../revisions/check.js';
import { requestName } from '../revisions/log-entry.js';
import {
  noResult,
  type PageOperation,
  type RevisionOperation,
  type WriteAnswer,
} from '../revisions/operation.js';
import { foundObject, pageOperation, stepResults } from '../revisions/record.js';
import { checkShownAuthor } from './authors.js';
import type { Answer, Asked, SimClient } from './client.js';
import type { SimCluster } from './cluster.js';

/** Reasons after which a write may have been applied. With CORRUPT and INTERNAL the server doesn't know the outcome either. */
const unknownReasons: readonly string[] = ['OUTCOME_UNKNOWN', 'CORRUPT', 'INTERNAL', 'COMPACTED'];

/** Refusals whose cause may be gone when a late copy of the write arrives. */
const passingReasons: readonly string[] = ['NOT_SERVING', 'QUOTA_EXCEEDED'];

export interface AskedRead {
  /** Only this node may answer; '': any. */
  readonly node?: string;
  /** The state to read; 0: the newest one. */
  readonly revision?: number;
  /** Any node answers from the state that it has. */
  readonly local?: boolean;
  readonly withRevision?: boolean;
}

/** Records the operations of clients. Looks at each answer by itself at once, and compares all with the log at the end. */
export class Recorder {
  readonly #cluster: SimCluster;
  readonly operations: RevisionOperation[] = [];
  /** Requests of which a client was told that they had no effect. */
  readonly #refused = new Set<string>();
  answered = 0;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  /**
   * Puts, deletes or runs `transaction`, as `asked` says; true: the outcome is known.
   * @param failed is called with the error that the client gets
   */
  async write(
    client: SimClient,
    transaction: Transaction,
    asked: (request: RequestId) => Asked,
    failed?: (error: KeychainError) => void,
  ): Promise<boolean> {
    const { schedule, coverage } = this.#cluster;
    const requests: string[] = [];
    const operation = {
      ...({ verb: 'write', client: client.name, start: schedule.now } as const),
      ...{ transaction, requests },
    };
    try {
      const took = (request: RequestId): number => requests.push(requestName(request));
      const answer = writeAnswer(await client.write(asked, took));
      this.answered += 1;
      this.operations.push({ ...operation, end: schedule.now, answer });
      this.#isCommitted(requests.at(-1) ?? '', answer, transaction);
      for (const renewed of requests.slice(0, -1)) this.#refused.add(renewed);
      if (requests.length > 1) coverage.count('session expired');
      if (transaction.compare !== undefined) {
        coverage.count(answer.succeeded === true ? 'comparison held' : 'comparison failed');
      }
      return true;
    } catch (error) {
      if (!(error instanceof KeychainError)) throw error;
      failed?.(error);
      const isOpen =
        passingReasons.includes(error.reason) && client.hasLateCopy(requests.at(-1) ?? '');
      if (isOpen || unknownReasons.includes(error.reason)) {
        this.operations.push(operation);
        return false;
      }
      for (const request of requests) this.#refused.add(request);
      return true;
    }
  }

  #isCommitted(name: string, answer: WriteAnswer, written: Transaction): void {
    const { revision } = answer;
    const committed = this.#cluster.ghost.requests.get(name);
    check(
      committed?.revision === revision,
      'durability',
      'an acknowledged write is committed, once',
      { name, revision, committed },
    );
    this.learn(answer, written);
  }

  /** Records an operation of a client that has made the call itself. */
  add(operation: RevisionOperation): void {
    this.operations.push(operation);
    if (operation.end !== undefined) this.answered += 1;
  }

  /** From now on no read may be older than this acknowledged write. */
  learn({ revision, succeeded }: WriteAnswer, written: Transaction): void {
    const { answers } = this.#cluster;
    answers.newest = Math.max(answers.newest, revision);
    for (const step of (succeeded === false ? written.failure : written.success) ?? []) {
      const key = writtenKey(step);
      if (key !== undefined) answers.learn(String(key), revision);
    }
  }

  /** True: the read was answered. */
  async get(
    client: SimClient,
    key: string,
    { node = '', revision = 0, local = false, withRevision: isWanted }: AskedRead,
  ): Promise<boolean> {
    const { schedule, answers } = this.#cluster;
    const [floor, newest, start] = [answers.floorOf(key), answers.newest, schedule.now];
    const past = revision === 0 ? {} : { revision };
    const withRevision = isWanted ?? (revision === 0 && !local && this.answered % 3 === 0);
    const asked = { verb: 'get', client: client.name, key, start, ...past } as const;
    try {
      const answer = await client.read({
        $case: 'get',
        value: { key: Buffer.from(key), node, local, withRevision, ...past },
      });
      check(answer.$case === 'get', 'answers', 'a read is answered as one');
      const { served } = answer.value;
      if (revision === 0 && !local) this.#isFresh(key, answer.value.revision, floor);
      if (withRevision) this.#isNewest(served?.revision, newest);
      if (served?.askedTail === true) this.#cluster.coverage.count('dirty read');
      const [place] = this.#cluster.nodesOf([{ id: served?.node ?? '' }]);
      if (place?.node?.readsAnsweredNow) this.#cluster.coverage.count('read answered at once');
      if (revision === 0 && !local && place?.node?.state.replica.isCurrent === true)
        this.#cluster.coverage.count('strong read answered by a replica');
      const found = foundObject(answer.value);
      const { watermark = 0 } = served ?? {};
      const state = served?.revision === undefined ? {} : { revision: served.revision };
      this.operations.push({ ...asked, ...state, end: schedule.now, found, watermark });
    } catch (error) {
      if (!(error instanceof KeychainError)) throw error;
      // A local answer without an object does not tell its state here.
      if (error.reason !== 'KEY_NOT_FOUND' || local) return false;
      const named = Number(error.metadata['revision']);
      if (withRevision) this.#isNewest(named, newest);
      const state = withRevision ? { revision: named } : {};
      this.operations.push({ ...asked, ...state, end: schedule.now, found: undefined });
    }
    this.answered += 1;
    return true;
  }

  /** R21. @param floor the newest revision that any client knew before */
  #isNewest(revision = 0, floor: number): void {
    const { ghost, answers, coverage } = this.#cluster;
    const isSo = (revision >= floor || !ghost.isTimely) && revision <= ghost.revision;
    check(isSo, 'freshness', 'a read that asks for the newest revision gets it', {
      revision,
      floor,
    });
    answers.newest = Math.max(answers.newest, revision);
    coverage.count('newest revision named');
  }

  #isFresh(key: string, revision: number, floor: number): void {
    const { ghost, answers, coverage, schedule } = this.#cluster;
    const facts = { key, revision, floor, now: schedule.now };
    if (revision < floor && !ghost.isTimely) coverage.count('beyond the bound: stale read');
    const isFresh = revision >= floor || !ghost.isTimely;
    check(isFresh, 'freshness', 'a strong read is not stale, and none goes back', facts);
    check(revision <= ghost.revision, 'durability', 'only committed data is read', facts);
    answers.learn(key, revision);
  }

  /** Reads all keys with a prefix, page by page. The client may be refused before the last page, e.g. since history begins later. */
  async range(
    client: SimClient,
    prefix: string,
    { node = '', revision = 0, local = false }: AskedRead,
  ): Promise<void> {
    const { schedule, coverage } = this.#cluster;
    const descending = client.random.chance(0.3);
    const limit = Math.floor(client.random.between(1, 4));
    let before: PageOperation | undefined;
    let page: Uint8Array = noBytes;
    do {
      const start = schedule.now;
      const found = await this.#page(client, {
        ...{ from: noBytes, to: noBytes, prefix: Buffer.from(prefix), limit, page, node },
        ...{ descending, keysOnly: false, count: false, revision, local },
      });
      if (found === undefined) return;
      const asked = { client: client.name, prefix, descending, start, end: schedule.now, before };
      const state = local ? found.revision : revision;
      before = pageOperation(state === 0 ? asked : { ...asked, revision: state }, found);
      this.operations.push(before);
      page = found.page;
    } while (page.byteLength > 0);
    this.answered += 1;
    if (local) coverage.count('local range read');
    else coverage.count(revision === 0 ? 'range read' : 'past state read');
  }

  async #page(
    client: SimClient,
    value: Extract<Asked, { readonly $case: 'range' }>['value'],
  ): Promise<RangeResponse | undefined> {
    try {
      const answer = await client.read({ $case: 'range', value });
      check(answer.$case === 'range', 'answers', 'a range is answered as one');
      return answer.value;
    } catch (error) {
      if (!(error instanceof KeychainError)) throw error;
      if (error.reason === 'COMPACTED') this.#cluster.coverage.count('compacted state refused');
      return undefined;
    }
  }

  /** Reads the versions of a key. */
  async history(client: SimClient, key: string, isLocal: boolean): Promise<void> {
    const { schedule, coverage } = this.#cluster;
    const start = schedule.now;
    const limit = Math.floor(client.random.between(1, 20));
    const value = {
      key: Buffer.from(key),
      limit,
      before: 0,
      node: '',
      local: isLocal,
      withAuthor: true,
    };
    try {
      const answer = await client.read({ $case: 'history', value });
      check(answer.$case === 'history', 'answers', 'a history is answered as one');
      const { revision, more, historyFrom } = answer.value;
      if (!isLocal)
        for (const version of answer.value.versions) checkShownAuthor(this.#cluster.ghost, version);
      const versions = answer.value.versions.map((version) => ({
        revision: version.revision,
        object: version.deleted ? undefined : foundObject(version),
      }));
      this.operations.push({
        ...{ verb: 'history', client: client.name, key, isLocal, start, end: schedule.now },
        ...{ versions, revision, more, historyFrom },
      });
      coverage.count('versions read');
    } catch (error) {
      if (!(error instanceof KeychainError)) throw error;
    }
  }

  /** Makes history begin at a revision. */
  async compact(client: SimClient, from: number): Promise<void> {
    const { schedule, coverage } = this.#cluster;
    const start = schedule.now;
    try {
      const answer = await client.write(
        (request) => ({ $case: 'compact', value: { revision: from, request } }),
        () => undefined,
      );
      check(answer.$case === 'compact', 'answers', 'a compaction is answered as one');
      const { revision } = answer.value;
      const times = { start, end: schedule.now };
      this.operations.push({ verb: 'compact', client: client.name, from, revision, ...times });
      coverage.count('history compacted');
    } catch (error) {
      if (!(error instanceof KeychainError)) throw error;
    }
  }

  /** After a loss of data, any write so far may be in the log or not. */
  forgetAnswers(): void {
    for (const operation of this.operations.splice(0)) {
      if (operation.verb !== 'write') continue;
      const { answer: _, end: __, ...unanswered } = operation;
      this.operations.push(unanswered);
    }
  }

  /** Compares all answers with the log. */
  check(): void {
    const { ghost } = this.#cluster;
    for (const name of this.#refused) {
      const entry = ghost.requests.get(name);
      check(entry?.isChange !== true, 'exactly once', 'what was refused had no effect', {
        name,
        entry,
      });
    }
    const rotten = this.#cluster.of('node').flatMap(({ rottenRecords = [] }) => rottenRecords);
    const isRotten = (key: string, index: number): boolean =>
      rotten.some((name) => name.endsWith(`/${index}/${key}`));
    assertRevisions(this.operations, ghost.log(), isRotten);
  }
}

function writtenKey(step: TxnStep): Key | undefined {
  if ('put' in step) return step.put;
  if ('delete' in step) return step.delete;
  return 'append' in step ? step.append : undefined;
}

function writeAnswer(answer: Answer): WriteAnswer {
  switch (answer.$case) {
    case 'put':
      return { revision: answer.value.revision };
    case 'delete': {
      const { revision, existed } = answer.value;
      return { revision, results: [{ ...noResult, existed }] };
    }
    case 'txn': {
      const { revision, succeeded, results } = answer.value;
      return { revision, succeeded, results: stepResults(results) };
    }
    default:
      check(false, 'answers', 'a write is answered as one');
  }
}
