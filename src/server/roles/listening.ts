import { addressOf, isLoopback } from '../../base/address.js';
import { type Cancel, pause } from '../../base/clock.js';
import { storedRegistry } from '../../coordinator/registry-machine.js';
import { isAlone } from '../../raft/group.js';
import { currentGroup, type DurableState } from '../../raft/state.js';
import { meet, quietMs } from '../bootstrap/empty-server.js';
import type { ServerList } from '../bootstrap/founding.js';
import { type Host, verbsOf } from '../host.js';

/** Milliseconds for which a lone voter waits for a listed server that it has never had, and between two questions. */
const unknownMsMax = 60_000;
const askAgainMs = 500;

interface LoneVoter {
  readonly id: string;
  readonly address: string;
  readonly servers: ServerList;
  readonly durable: DurableState;
  /** The server at this host:port shows that the directory is an older copy. */
  readonly outgrown: (by: string) => void;
}

/** S10: the directory of a lone voter may be a copy from before its cluster grew. So it listens for later voters before it elects itself. */
export class Listening {
  isOver = false;
  readonly #host: Host;
  readonly #outgrown: LoneVoter['outgrown'];
  /** The last epoch in its log. */
  readonly #epoch: number;
  /** The listed servers that it has never had: host:port by id. */
  readonly #unknown: Map<string, string>;
  #isCancelled = false;

  /** Undefined if there is no need: the member has other voters, begins a restored cluster, or no other machine can reach it. */
  static of(voter: LoneVoter, host: Host): Listening | undefined {
    const { id, address, durable } = voter;
    const isRestored = durable.snapshot !== undefined && durable.vote === '';
    if (!isAlone(currentGroup(durable).group, id) || isRestored) return undefined;
    return isLoopback(addressOf(address).host) ? undefined : new Listening(voter, host);
  }

  private constructor({ address, servers, durable, outgrown }: LoneVoter, host: Host) {
    const { incarnations, view } = storedRegistry(durable);
    this.#unknown = new Map(
      [...servers].filter(([name, at]) => !incarnations.has(name) && at !== address),
    );
    this.#epoch = view.epoch;
    this.#outgrown = outgrown;
    this.#host = host;
  }

  /** Call this when the process listens. */
  begin(): Cancel {
    void this.#listen();
    return () => {
      this.#isCancelled = true;
    };
  }

  async #listen(): Promise<void> {
    const [unknown, { clock, life$ }] = [this.#unknown, this.#host];
    const until = clock.monotonic() + unknownMsMax;
    for (let round = 0; unknown.size > 0 && clock.monotonic() < until; round += 1) {
      if (round > 0) await pause(clock, askAgainMs);
      const answers = await Promise.all([...unknown].map(([name, at]) => this.#ask(name, at)));
      if (this.#isCancelled) return;
      const newer = answers.find((at) => at !== undefined);
      if (newer !== undefined) return this.#outgrown(newer);
      const why = `it is the only voter, and its list names ${[...unknown.keys()].join(', ')}, which it has never had. It starts when they answer, or in a minute`;
      if (round === 0 && unknown.size > 0) life$.next({ type: 'Waiting', why, isLong: false });
    }
    await pause(clock, quietMs);
    this.isOver = true;
  }

  /** Returns `at` if the server there has a view that this log lacks. Nobody calls a copy whose member was removed since. */
  async #ask(name: string, at: string): Promise<string | undefined> {
    const answer = await meet(at, this.#host);
    if (typeof answer === 'string') return undefined;
    this.#unknown.delete(name);
    if (answer.clusterId !== this.#host.handshake.cluster.hex) return undefined;
    const verbs = verbsOf([at], this.#host);
    const view = await verbs.members(askAgainMs, true).catch(() => undefined);
    return view !== undefined && view.epoch > this.#epoch ? at : undefined;
  }
}
