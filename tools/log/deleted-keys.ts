import { fromMapKey } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { isArchive } from '../../src/copy/archive/open.js';
import { isIn } from '../../src/model/operations/key-range.js';
import { ArchiveLog, type ArchiveLogFlags } from './archive-log.js';
import { deletionIn, type EntryView, partsOf } from './entry.js';
import { LogFolder, type LogSource } from './folder.js';
import { fold } from './replay.js';
import { type LogState, stateOf } from './state.js';
import type { LogIo } from './verb.js';

/** A large deletion names only its range. Its keys are in the state before it, which a replay rebuilds. */
export class DeletedKeys {
  readonly #dir: string;
  readonly #flags: ArchiveLogFlags;
  readonly #io: LogIo;
  /** The replay of a data directory goes on to the next deletion. That of an archive begins at the nearest snapshot. */
  #replay: { readonly source: LogSource; readonly state: LogState } | undefined;

  constructor(dir: string, { archiveKeyFile, timeline }: ArchiveLogFlags, io: LogIo) {
    this.#dir = dir;
    this.#flags = { ...(archiveKeyFile && { archiveKeyFile }), ...(timeline && { timeline }) };
    this.#io = io;
  }

  /** Each write of an entry as an entry of its own. A large deletion stays whole if the state before it is compacted. */
  async writesOf(
    view: EntryView,
    isWanted: (key: Uint8Array) => boolean,
  ): Promise<readonly EntryView[]> {
    const { deleted = [], writes = [], entry } = view;
    if (deleted.length === 0) return partsOf(view);
    try {
      const state = await this.#stateAt(entry.index - 1);
      const names = [...state.names()].filter((name) => deleted.some((range) => isIn(range, name)));
      const keys = names.sort().map(fromMapKey).filter(isWanted);
      return [...keys.map((key) => deletionIn(view, key)), ...writes];
    } catch (thrown) {
      const { reason, message } = KeychainError.from(thrown);
      if (reason !== 'REVISION_NOT_FOUND') throw thrown;
      this.#io.say(`the keys that entry ${entry.index} deletes can't be listed: ${message}`);
      return [{ ...view, writes: [] }, ...writes];
    }
  }

  async close(): Promise<void> {
    await this.#replay?.source.close();
    this.#replay = undefined;
  }

  async #stateAt(until: number): Promise<LogState> {
    const known = this.#replay?.source;
    if (!(known instanceof LogFolder) || (await known.lastIndex()) < until) await this.close();
    if (this.#replay === undefined) {
      const source = await (isArchive(this.#dir)
        ? ArchiveLog.forReplay(this.#dir, { ...this.#flags, until, step: false })
        : LogFolder.open(this.#dir));
      this.#replay = { source, state: await stateOf(source) };
    }
    const { source, state } = this.#replay;
    await fold(source, state, until, this.#io);
    return state;
  }
}
