import { hash } from 'node:crypto';
import { fromMapKey, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { keyText } from '../../base/key-text.js';
import { deadlineMsMax } from '../../base/limits.js';
import { archiveLagMsMax } from '../../base/timing.js';
import type { KeychainClient } from '../../client/keychain-client.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import { KeySelection } from '../../model/operations/key-selection.js';
import { timelineOf } from '../archive/layout.js';
import { locate } from '../archive/locate.js';
import { readSelected } from '../archive/reader.js';
import { Timeline } from '../archive/timeline.js';

/* Builds the newest state of an archive as a restore does, and compares it with a cluster. It writes nothing, and keeps no value. */

export interface BuiltState {
  readonly timeline: string;
  readonly revision: number;
  /** Wall milliseconds. */
  readonly time: number;
  readonly keys: number;
  readonly users: number;
  readonly seconds: number;
}

export interface Drill {
  /** Undefined: there is none to build. */
  readonly state: BuiltState | undefined;
  /** Why the archive does not restore, or not what the cluster has. */
  readonly failure: string | undefined;
  /** After a comparison: the age of the oldest write that the archive lacks. */
  readonly lagMs?: number;
}

type Cluster = Pick<KeychainClient, 'members' | 'range' | 'entries'>;

const everything = new KeySelection({ ranges: [{ from: '', to: undefined }] });
const probe = { prefix: '', limit: 1, keysOnly: true, timeoutMs: deadlineMsMax } as const;

export function restoreInMemory(timeline: Timeline): Promise<Drill> {
  return build(timeline, () => '').then(({ state }) => ({ state, failure: undefined }), failed);
}

/** Rejects if the cluster or the archive is unavailable. */
export async function compareWithCluster(
  all: readonly Timeline[],
  cluster: Cluster,
): Promise<Drill> {
  const name = timelineOf(await cluster.members());
  const own = all.find((each) => each.name === name);
  if (own === undefined) {
    const failure = `the archive has no timeline ${name} of this cluster: it is of another cluster, or a copy from before this one was restored or recovered`;
    return { state: undefined, failure };
  }
  // The cluster may compact the revision while its state is built.
  return compare(own, cluster)
    .catch((error: unknown) => (isCompacted(error) ? compare(own, cluster) : Promise.reject(error)))
    .catch((error: unknown) => {
      if (!isCompacted(error)) return failed(error);
      return {
        state: undefined,
        failure: `the cluster has compacted the archive's newest state: the archive is stale, or the history is too short for a comparison`,
      };
    });
}

async function build({ archive, name }: Timeline, keep: (entry: RangeEntry) => string) {
  const began = archive.clock.monotonic();
  // An earlier listing may be hours old.
  const timeline = new Timeline(archive, name);
  await timeline.listAll();
  const { found, ...built } = await readSelected(locate([timeline], {}), everything, keep);
  const seconds = Math.round((archive.clock.monotonic() - began) / 100) / 10;
  return { found, state: { ...built, timeline: name, keys: found.size, seconds } };
}

async function compare(timeline: Timeline, cluster: Cluster): Promise<Drill> {
  const [newest, listedAt] = [await cluster.range(probe), timeline.archive.clock.wall()];
  const { state, found } = await build(timeline, digestOf);
  const { revision } = state;
  if (revision > (await cluster.range(probe)).revision)
    return {
      state,
      failure: `the archive has revision ${revision}, which the cluster has not reached`,
    };
  const lacked =
    revision < newest.revision &&
    (await cluster.range({ ...probe, revision: revision + 1, withTime: true }));
  // A log entry whose time is unknown is compacted, and so not recent.
  const lagMs = lacked ? Math.max(0, listedAt - (lacked.time ?? 0)) : 0;
  const differs = (how: string, key: Uint8Array): Drill => ({
    state,
    failure: `at revision ${revision} ${how} the key ${keyText(key.subarray(0, 200))}`,
  });
  for await (const entry of cluster.entries({
    prefix: '',
    revision,
    hold: true,
    timeoutMs: deadlineMsMax,
  })) {
    const name = toMapKey(entry.key);
    if (!found.has(name)) return differs('the archive lacks', entry.key);
    if (found.get(name) !== digestOf(entry))
      return differs('the archive and the cluster differ in', entry.key);
    found.delete(name);
  }
  for (const name of found.keys()) return differs('the cluster lacks', fromMapKey(name));
  const stale = `the archive is stale: it ends at revision ${revision}, and lacks a write that is older than ${archiveLagMsMax / 1_000} s`;
  return { state, lagMs, failure: lagMs > archiveLagMsMax ? stale : undefined };
}

function digestOf({ value, revision, createRevision, version, lease = '' }: RangeEntry): string {
  return hash(
    'sha256',
    `${revision} ${createRevision} ${version} ${lease} ${hash('sha256', value)}`,
    'latin1',
  );
}

function isCompacted(error: unknown): boolean {
  return KeychainError.from(error).reason === 'COMPACTED';
}

/** Rethrows an error that says nothing about the content of the archive. */
function failed(error: unknown): Drill {
  const { reason, message, metadata } = KeychainError.from(error);
  const isOfContent =
    reason === 'CORRUPT' || reason === 'REVISION_NOT_FOUND' || metadata['object'] !== undefined;
  if (!isOfContent) throw error;
  return { state: undefined, failure: `the newest state does not restore: ${message}` };
}
