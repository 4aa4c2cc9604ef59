import { recordLevelKnown } from '../../../src/base/record-level.js';
import { ChainService, type PeerMessage } from '../../../src/gen/keychaindb/v1/chain.js';
import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { KVService, type SessionRequest } from '../../../src/gen/keychaindb/v1/kv.js';
import type { Acceptor } from '../../../src/rpc/streams/channel.js';
import { check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { Coverage } from './coverage.js';

/** The program of each place: some runs begin with the former release, and upgrade place by place. */
export class Programs {
  /** The level of records that the program of each place reads. */
  readonly #levels = new Map<string, number>();
  /** Places that, like releases before 0.4.0, know neither commit notices nor staged results (R15). */
  readonly withoutNotices = new Set<string>();
  readonly #isMixed: boolean;
  readonly #isUpgrade: boolean;
  readonly #random: SeededRandom;
  readonly #coverage: Coverage;

  /** @param mayUpgrade false: every process reads the present records */
  constructor(
    random: SeededRandom,
    coverage: Coverage,
    mayUpgrade: boolean,
    isMixed = random.chance(0.3),
  ) {
    this.#isMixed = isMixed;
    this.#isUpgrade = this.#isMixed && mayUpgrade;
    this.#random = random;
    this.#coverage = coverage;
  }

  levelOf(id: string): number {
    return this.#levels.get(id) ?? recordLevelKnown;
  }

  /** A process starts, with the same program as before or a newer one. An operator never starts a program that was refused. */
  starts({ id }: { readonly id: string }, decided: View | undefined): void {
    const before = this.#levels.get(id);
    const isFirst = before === undefined;
    const stays = this.#isUpgrade && (isFirst || this.#random.chance(0.3));
    const level = stays ? (before ?? 0) : recordLevelKnown;
    if (!isFirst && level > before) this.#coverage.count('program upgraded');
    this.#levels.set(id, Math.max(level, decided?.records ?? 0));
    const isOlder = this.#isUpgrade ? stays : this.#isMixed && this.#random.chance(0.5);
    if (isOlder) this.withoutNotices.add(id);
    else this.withoutNotices.delete(id);
  }

  /** Takes from the messages to a place what its program would not read, or the sender's would not send. */
  wrap(id: string, path: string, accept: Acceptor<never, never>): Acceptor<never, never> {
    const older = this.withoutNotices;
    if (path === ChainService.peer.path) {
      return reading(accept, (said: PeerMessage) => {
        const isUnknown = older.has(id) || older.has(said.header?.from?.id ?? '');
        if (said.message?.$case !== 'committed' || !isUnknown) return said;
        return { ...said, message: undefined };
      });
    }
    if (path !== KVService.session.path) return accept;
    return reading(accept, (request: SessionRequest) => {
      if (!older.has(id)) return request;
      const operations = request.operations.map((each) => ({ ...each, acceptsStaged: undefined }));
      return { ...request, operations };
    });
  }

  /** No log gets records that a member of the chain, or a coordinator that runs, would misread. */
  checkView(
    view: View,
    coordinators: readonly { readonly id: string; readonly raft?: unknown }[],
  ): void {
    const readers = [...view.members, ...coordinators.filter(({ raft }) => raft !== undefined)];
    for (const { id } of readers) {
      const what = { id, reads: this.levelOf(id), records: view.records };
      check(what.reads >= view.records, 'records', 'every member reads what is written', what);
    }
  }
}

function reading<In>(accept: Acceptor<never, In>, read: (message: In) => In): Acceptor<never, In> {
  return (channel) => {
    const handler = accept(channel);
    return {
      message: (message) => handler.message(read(message)),
      closed: (reason) => handler.closed(reason),
    };
  };
}
