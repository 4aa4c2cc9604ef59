import { systemClock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import type { NodeHandle, Removal } from '../chain/node.js';
import {
  emptyDamaged,
  giveUpStore,
  type OpenStoreOptions,
  openStore,
} from '../chain/store/open-store.js';
import { type EventLog, isDamage } from '../log/event-log.js';
import { watchFolder } from '../log/folder-watch.js';
import { RocksEngine } from '../log/rocks-engine.js';
import { copiesIn, setAside } from '../log/set-aside.js';
import { protocolVersion } from '../wire/protocol-version.js';
import { ChainWatcher } from './chain-watcher.js';
import type { NodeFlags } from './flags/node-flags.js';
import { leaveChain, startIncarnation } from './incarnation.js';
import { type CurrentNode, type ListeningNode, listenAsNode, openNode } from './node-listener.js';
import { announce, untilStopped } from './terminal/process.js';

/**
 * Runs one chain node until a signal stops it.
 * @param protocol the protocol version that the node names
 */
export async function runNode(flags: NodeFlags, protocol = protocolVersion): Promise<void> {
  const node = await NodeRole.listen(flags, protocol);
  void untilStopped().then((signal) => node.stop({ leaves: signal === 'SIGTERM' }));
  const log = await node.openStore();
  const { telemetry, listener, http } = node.parts;
  announce(telemetry.log, listener.address, http);
  await node.run(log);
}

/** One chain node: one incarnation after the other, on one store. It handles no signals. */
export class NodeRole {
  readonly parts: ListeningNode;
  readonly #store: OpenStoreOptions;
  readonly #watcher: ChainWatcher;
  #current: NodeHandle | undefined;
  #firstIncarnation: number | undefined;
  #isStopping = false;
  /** Resolves when this node is told to stop, and has left the chain if it should. */
  readonly #left: Promise<void>;
  #onLeft: (leaving: Promise<void> | undefined) => void = () => undefined;

  /** The node answers from now on, but serves only in `run`. */
  static async listen(flags: NodeFlags, protocol = protocolVersion): Promise<NodeRole> {
    const opened = await openNode(flags);
    return NodeRole.listenWith((current) => listenAsNode(opened, current, protocol));
  }

  static async listenWith(
    listen: (current: CurrentNode) => Promise<ListeningNode>,
  ): Promise<NodeRole> {
    let node: NodeRole | undefined;
    node = new NodeRole(await listen(() => node?.current));
    return node;
  }

  private constructor(parts: ListeningNode) {
    const { flags, folder, fatal, telemetry } = parts;
    this.parts = parts;
    this.#watcher = new ChainWatcher(parts);
    this.#store = {
      folder,
      id: flags.id,
      fatal,
      notice: (text) => telemetry.log.warn(text),
      emptyAtNextOpen: (keep) => RocksEngine.emptyAtNextOpen(flags.dataDir, keep),
      beforeConversion: async () => {
        await RocksEngine.checkRoomForCopy(flags.dataDir);
        telemetry.log.warn(
          `converting the store in ${flags.dataDir}; older programs can't open it afterwards`,
        );
      },
    };
    this.#left = new Promise((resolve) => {
      this.#onLeft = (leaving) => resolve(leaving);
    });
  }

  /** The present incarnation; undefined before the first one. */
  get current(): NodeHandle | undefined {
    return this.#current;
  }

  openStore(): Promise<EventLog> {
    return openStore(this.#store);
  }

  /** Runs until `stop` is called, then closes the store and all other parts. */
  async run(opened: EventLog): Promise<void> {
    const { flags, telemetry, fatal } = this.parts;
    const { id, dataDir } = flags;
    telemetry.begin();
    let gone = '';
    const stopWatching = watchFolder(dataDir, systemClock, () => {
      gone = `the files of ${id} in ${dataDir} are deleted, or their disk is gone`;
      this.#current?.damaged(gone);
    });
    let log = opened;
    let above = 0;
    while (!this.#isStopping) {
      const removal = await this.#runIncarnation(log, above);
      if (removal === undefined) break;
      if (removal instanceof KeychainError) {
        log = await giveUpStore(log, { kind: 'gap', message: removal.message }, this.#store);
        continue;
      }
      // An open store can't be emptied without its files; the next start begins with a new one.
      if (gone !== '') {
        fatal(new KeychainError('CORRUPT', `${gone}: start ${id} again, and it is synced anew`));
      }
      if (removal.wipe) await this.#stopIfGivenUpBefore(removal.why);
      const how = removal.wipe ? ' from an empty store' : '';
      telemetry.log.warn(`${removal.why}; starting anew${how}`);
      above = removal.above;
      if (!removal.wipe) continue;
      const kept = await setAside(dataDir);
      telemetry.log.warn(
        `the former store of ${id} is in ${kept}: remove it if nobody misses any data`,
      );
      log = await emptyDamaged(log, removal.why, this.#store);
    }
    stopWatching();
    await this.#close(log);
  }

  /** If a store that was filled from the chain is given up as well, a third one would fare no better. */
  async #stopIfGivenUpBefore(why: string): Promise<void> {
    const { flags, fatal } = this.parts;
    const state = this.#current?.state;
    // A part of a snapshot holds nothing that could be lost, and is left by any failover during the transfer.
    if (state === undefined || state.servedEpoch > 0 || state.incomplete) return;
    const copies = await copiesIn(flags.dataDir);
    if (copies.length === 0) return;
    const message = `${flags.id} would give up its store a second time without having served in between: ${why}. Nothing was changed. Check the other members with \`keychaindb status\`; to try again, move ${copies.join(' and ')} away and start ${flags.id}`;
    fatal(new KeychainError('CORRUPT', message));
  }

  /** Ends `run`. `leaves`: the node first tells the coordinators that it leaves the chain. */
  stop({ leaves }: { readonly leaves: boolean }): void {
    this.#isStopping = true;
    const current = leaves ? this.#current : undefined;
    this.#onLeft(current && leaveChain(current, this.parts));
  }

  /**
   * Runs one incarnation until it is out of the chain. Returns undefined if the node stops, and an error if its store lacks records.
   * @param above the new incarnation gets a higher number than this one
   */
  async #runIncarnation(
    log: EventLog,
    above: number,
  ): Promise<Removal | KeychainError | undefined> {
    const { folder, listener } = this.parts;
    const incarnation = await folder.nextIncarnation(systemClock.wall(), above);
    this.#firstIncarnation ??= incarnation;
    const numbers = { incarnation, process: this.#firstIncarnation };
    const handle = await startIncarnation(this.parts, log, numbers).catch((error: unknown) => {
      if (!isDamage(error)) throw error;
      return KeychainError.from(error);
    });
    if (handle instanceof KeychainError) return handle;
    this.#current = handle;
    const watching = this.#watcher.watch(handle);
    const removal = await Promise.race([handle.removed, this.#left]);
    listener.serving(false);
    // A removed node goes on answering until the process has left the chain, so that others learn from it that it stopped.
    if (this.#isStopping) await this.#left;
    watching.unsubscribe();
    await handle.close();
    return removal === undefined || this.#isStopping ? undefined : removal;
  }

  async #close(log: EventLog): Promise<void> {
    const { listener, connections, telemetry } = this.parts;
    await listener.close();
    connections.close();
    await log.close();
    await telemetry.close();
  }
}
