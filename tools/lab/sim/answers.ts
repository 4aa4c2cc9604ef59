import type {
  GetRequest,
  OperationResult,
  SessionRequest,
  SessionResponse,
} from '../../../src/gen/keychaindb/v1/kv.js';
import type { Acceptor, Channel } from '../../../src/rpc/streams/channel.js';
import { check } from '../base/check.js';
import type { Schedule } from './schedule.js';

/** A read that a node was asked for. */
interface Asked {
  readonly key: string;
  /** Highest revision of the key that any client knew when the request reached the node. */
  readonly floor: number;
  readonly at: number;
}

/**
 * Checks every answer of a node, whether or not a client still waits for it: a strong read shows at least the revision
 * that clients knew when it was asked. So a node that was left behind must not answer after the others went on.
 */
export class Answers {
  /** The highest revision that any client knows. */
  newest = 0;
  /** By key: the highest revision that was acknowledged or read. */
  readonly floors = new Map<string, number>();
  readonly #schedule: Schedule;
  isTimely = true;
  failure: unknown;

  constructor(schedule: Schedule) {
    this.#schedule = schedule;
  }

  floorOf(key: string): number {
    return this.floors.get(key) ?? 0;
  }

  /** Some client knows this revision of the key. */
  learn(key: string, revision: number): void {
    this.newest = Math.max(this.newest, revision);
    this.floors.set(key, Math.max(this.floorOf(key), revision));
  }

  /**
   * R21: an answer names this revision as the newest one. No client may have known a newer one when it was asked for.
   * @param floor the newest revision that any client knew then
   */
  checkNewest(revision: number, floor: number): void {
    const isNewest = revision >= floor || !this.isTimely;
    const facts = { revision, floor, now: this.#schedule.now };
    check(isNewest, 'freshness', 'no answer names an old revision as the newest one', facts);
    this.newest = Math.max(this.newest, revision);
  }

  /** Wraps the sessions of a node, to check its answers. */
  watch(
    id: string,
    accept: Acceptor<SessionResponse, SessionRequest>,
  ): Acceptor<SessionResponse, SessionRequest> {
    return (channel) => {
      const asked = new Map<number, Asked>();
      const handler = accept(this.#listening(id, channel, asked));
      return {
        message: (request) => {
          for (const { id: token, operation } of request.operations) {
            if (operation?.$case !== 'get' || isOfPast(operation.value)) continue;
            const key = Buffer.from(operation.value.key).toString();
            asked.set(token, { key, floor: this.floorOf(key), at: this.#schedule.now });
          }
          handler.message(request);
        },
        closed: (reason) => handler.closed(reason),
      };
    };
  }

  #listening(
    id: string,
    channel: Channel<SessionResponse>,
    asked: Map<number, Asked>,
  ): Channel<SessionResponse> {
    return {
      send: (response) => {
        for (const result of response.results) this.#answered(id, result, asked);
        return channel.send(response);
      },
      drained: () => channel.drained(),
      close: (reason) => channel.close(reason),
      get queued() {
        return channel.queued;
      },
      get isClosed() {
        return channel.isClosed;
      },
    };
  }

  #answered(id: string, { id: token, result }: OperationResult, asked: Map<number, Asked>): void {
    const read = asked.get(token);
    asked.delete(token);
    if (read === undefined || result?.$case !== 'get' || !this.isTimely) return;
    const { revision } = result.value;
    try {
      check(
        revision >= read.floor,
        'answers of nodes',
        'no node answers a strong read from the past',
        {
          id,
          revision,
          ...read,
          now: this.#schedule.now,
        },
      );
    } catch (error) {
      this.failure ??= error;
    }
  }
}

/** The answer may be older than what clients know. */
function isOfPast({ revision, local }: GetRequest): boolean {
  return revision !== undefined || local === true;
}
