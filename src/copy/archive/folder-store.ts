import { randomUUID } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { mkdir, readdir, rename, rm, rmdir, stat, statfs, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { syncFolder } from '../../log/engine/open-database.js';
import {
  type Listing,
  markerMissing,
  type ObjectStore,
  objectRefused,
  type StoreCall,
} from './archive.js';

/**
 * A call into a hung mount can't be aborted, and blocks a thread of the pool that RocksDB needs, too. So a call keeps its slot
 * until it returns, long after its timeout.
 */
const slots = 2;
/** At the exit of the process, a call of this age counts as hung. */
const hungMs = 1_000;
/** An archive on the disk of the data directory leaves the smaller of these free (R31). */
const reserve = { share: 0.25, bytes: 3 * 2 ** 30 };
/** A read may fail with these while other files are readable. */
const fileErrors = ['EIO', 'EACCES', 'EPERM', 'EISDIR', 'ELOOP'];

/** An archive in a folder, which is usually a mount that all servers share. */
export class FolderStore implements ObjectStore {
  readonly #root: string;
  readonly #dataDir: string | undefined;
  readonly #running = new Set<{ readonly since: number }>();
  readonly #waiting = new Map<() => void, StoreCall>();

  /** @param root an absolute path */
  constructor(root: string, dataDir?: string) {
    this.#root = root;
    this.#dataDir = dataDir;
  }

  put(name: string, bytes: Uint8Array, call: StoreCall): Promise<void> {
    const file = join(this.#root, name);
    const unfinished = `${file}.${randomUUID()}.part`;
    return this.#inSlot(call, async () => {
      await this.#checkMarker(call);
      await makeFolder(dirname(file), call.marker && dirname(join(this.#root, call.marker)));
      await this.#checkSpace(bytes.length);
      try {
        await writeFile(unfinished, bytes, { mode: 0o600, flush: true });
        await rename(unfinished, file);
      } catch (error) {
        await rm(unfinished, { force: true });
        throw error;
      }
      await syncFolder(dirname(file));
    });
  }

  get(name: string, call: StoreCall): Promise<Uint8Array | undefined> {
    const read = async (): Promise<Uint8Array> => {
      const chunks: Buffer[] = [];
      for await (const chunk of createReadStream(join(this.#root, name))) {
        chunks.push(chunk);
        this.#progress(call);
      }
      return Buffer.concat(chunks);
    };
    const failed = async (error: NodeJS.ErrnoException): Promise<undefined> => {
      if (!fileErrors.includes(error.code ?? '')) return ignore('ENOENT')(error);
      // In an outage of the mount, this fails too.
      await readdir(dirname(join(this.#root, name)));
      throw objectRefused(this.#failure(error));
    };
    return this.#inSlot(call, async () => (await read().catch(failed)) ?? this.#checkMarker(call));
  }

  list(folder: string, call: StoreCall): Promise<Listing> {
    return this.#inSlot(call, async () => {
      const path = join(this.#root, folder);
      const entries = await readdir(path, { withFileTypes: true }).catch(ignore('ENOENT'));
      if (entries === undefined) await this.#checkMarker(call);
      const found = new Map<string, string>();
      for (const entry of entries ?? []) {
        call.signal.throwIfAborted();
        const file =
          call.withVersions && (await stat(join(path, entry.name)).catch(ignore('ENOENT')));
        found.set(
          entry.name + (entry.isDirectory() ? '/' : ''),
          file ? `${file.size} ${file.ctimeMs}` : '',
        );
        if (found.size % 100 === 0) this.#progress(call);
      }
      return found;
    });
  }

  delete(name: string, call: StoreCall): Promise<void> {
    const remove = name.endsWith('/') ? rmdir : rm;
    return this.#inSlot(call, () =>
      remove(join(this.#root, name)).catch(ignore('ENOENT', 'ENOTEMPTY')),
    );
  }

  close(): void {
    this.#waiting.clear();
  }

  /** The calls that wait for a slot advance, too. */
  #progress(call: StoreCall): void {
    for (const { progress } of [call, ...this.#waiting.values()]) progress();
  }

  async #checkMarker({ marker }: StoreCall): Promise<undefined> {
    if (marker === undefined) return;
    if (!(await stat(join(this.#root, marker)).catch(ignore('ENOENT'))))
      throw markerMissing(this.#root);
  }

  async #checkSpace(needed: number): Promise<void> {
    if (this.#dataDir === undefined) return;
    const { bavail, blocks, bsize } = await statfs(this.#root);
    const kept = Math.min(reserve.share * blocks * bsize, reserve.bytes);
    if (bavail * bsize - needed >= kept) return;
    if ((await stat(this.#root)).dev !== (await stat(this.#dataDir)).dev) return;
    const message = `the archive ${this.#root} shares a disk with the data directory, and leaves its last ${Math.round(kept / 2 ** 20)} MiB free: move the archive to another disk, or lower --archive-keep`;
    throw new KeychainError('DISK_FULL', message);
  }

  #inSlot<Result>(call: StoreCall, work: () => Promise<Result>): Promise<Result> {
    const { signal } = call;
    return new Promise((resolve, reject) => {
      const start = (): void => {
        this.#waiting.delete(start);
        this.#run(work).then(resolve, reject);
      };
      if (this.#running.size < slots) return start();
      this.#waiting.set(start, call);
      signal.addEventListener('abort', () => {
        this.#waiting.delete(start);
        reject(signal.reason);
      });
    });
  }

  async #run<Result>(work: () => Promise<Result>): Promise<Result> {
    const call = { since: systemClock.monotonic() };
    if (this.#running.add(call).size === 1) process.on('exit', this.#killIfHung);
    try {
      return await work();
    } catch (error) {
      throw error instanceof KeychainError ? error : this.#failure(error as NodeJS.ErrnoException);
    } finally {
      this.#running.delete(call);
      if (this.#running.size === 0) process.off('exit', this.#killIfHung);
      const [next] = this.#waiting.keys();
      next?.();
    }
  }

  /** An exit would wait for the hung thread. The first process of a container ignores its own SIGKILL, and aborts. */
  readonly #killIfHung = (): void => {
    const [oldest] = this.#running;
    if (oldest === undefined || systemClock.monotonic() - oldest.since < hungMs) return;
    process.kill(process.pid, 'SIGKILL');
    process.abort();
  };

  #failure({ code = '', message }: NodeJS.ErrnoException): KeychainError {
    const what = `the archive ${this.#root} can't be used (${message})`;
    if (['ENOSPC', 'EDQUOT'].includes(code))
      return new KeychainError('DISK_FULL', `${what}: free space there, or lower --archive-keep`);
    if (['EACCES', 'EPERM', 'EROFS', 'ENOTDIR', 'EEXIST'].includes(code))
      return new KeychainError('BAD_REQUEST', `${what}: name a folder that this user may use`);
    return new KeychainError('NOT_SERVING', `${what}: check its disk or mount`);
  }
}

/** Makes the parents, too, but never `floor`: the mount may have gone since the marker was checked. */
async function makeFolder(dir: string, floor: string | undefined): Promise<void> {
  if (dir === floor || (await stat(dir).catch(ignore('ENOENT')))) return;
  await makeFolder(dirname(dir), floor);
  await mkdir(dir, { mode: 0o700 }).catch(ignore('EEXIST'));
  await syncFolder(dirname(dir));
}

function ignore(...codes: readonly string[]): (error: NodeJS.ErrnoException) => undefined {
  return (error) => {
    if (!codes.includes(error.code ?? '')) throw error;
  };
}
