import { indexBytesMax } from '../../../base/memory-bounds.js';
import {
  MemberState,
  type NodeVitals,
  NoSpaceCause,
} from '../../../gen/keychaindb/v1/coordinator.js';
import { type LogRecord, writesOf } from '../../../model/operations/records.js';
import {
  countsIn,
  isFullMember,
  isHead,
  isShort,
  memberOf,
  processIn,
} from '../../../model/view.js';
import { closeUp, startOver } from '../divergence/give-up.js';
import { stagedBytesMax } from '../limits.js';
import type { Refusal } from '../messages.js';
import type { NodeState, Shortage, Space, SpaceReading } from '../state.js';
import type { Turn } from '../turn.js';

/*
 * R31: the head refuses writes that grow the data before any disk is full. A full disk is fatal for RocksDB, and all members fill in
 * the same second.
 *
 * Each member names the room on its disk in its promise grants, so the head needs no coordinator for this. A report is up to one
 * renewal interval old. The head therefore turns it into a limit for `ledger.bytes`, against which it charges every later write.
 */

/** A flush writes a table of up to 16 MiB while the next write-ahead log begins. */
const flushBytes = 32 << 20;
/** A compaction writes its output before it deletes its input. RocksDB takes at most about so much at a time. */
const compactionBytesMax = 2 * 2 ** 30;
/** Free space comes and goes with each flush. So an alarm lasts for some time, and until some more bytes of writes would fit. */
const alarmMsMin = 3_000;
const resumeBytes = 4 << 20;

/** A node may be admitted before its first tick, so it starts with a reading of its disk. */
export function spaceAtStart(disk: SpaceReading['disk']): Space {
  return {
    reading: { disk, dataBytes: 0 },
    diskRoomBytes: undefined,
    diskLimits: new Map(),
    quotaLimit: Infinity,
    alarm: undefined,
  };
}

/** The free bytes beyond those that the store needs to flush and compact. */
export function roomOf({ disk, dataBytes }: SpaceReading): number | undefined {
  if (disk === undefined) return undefined;
  const needed = flushRoomOf(disk) + Math.min(dataBytes, compactionBytesMax);
  return Math.max(0, Math.floor(disk.freeBytes - needed));
}

/** Does the node take a state transfer, or the log that it lacks? Otherwise it gets writes as they happen. */
export function isCopying({ active, self, replica }: NodeState): boolean {
  return !replica.isCurrent && (active === undefined || !countsIn(active, self));
}

/** R17: a partial snapshot is kept only if enough space remains for the node's admission. */
export function mayKeepPart(reading: SpaceReading): boolean {
  return (roomOf(reading) ?? Infinity) > (reading.disk?.freeBytes ?? 0) / 2;
}

/** Does the store hold a partial snapshot from which no transfer should resume? */
export function hasUselessPart({ incomplete, transferred, space, findings }: NodeState): boolean {
  if (!incomplete) return false;
  return transferred === undefined || findings.damage !== undefined || !mayKeepPart(space.reading);
}

function flushRoomOf({ totalBytes }: { readonly totalBytes: number }): number {
  return Math.min(flushBytes, totalBytes / 5);
}

/**
 * No write waits for a spare, so it stops following before a flush would fail. A disk like those of the members never gets that far: it
 * still takes the deletions that free it.
 */
function isDiskFull({ space }: NodeState): boolean {
  const { disk } = space.reading;
  return disk !== undefined && disk.freeBytes < flushRoomOf(disk);
}

/** A full member also keeps the room to compact, unless writes wait for it: its server may have a vote on the same disk. */
export function isTooFullToFollow(state: NodeState): boolean {
  const { active, self, space } = state;
  if (isDiskFull(state)) return true;
  const member = processIn(active, self);
  return space.diskRoomBytes === 0 && !isShort(active) && (!member || isFullMember(member));
}

/**
 * A SYNCING member whose store has never served takes all data of the chain. It stops before a flush would fail, like a spare: on a
 * full disk its process could not start, and so could not delete the damaged copy that takes the space.
 */
export function isTooFullToSync(state: NodeState): boolean {
  const { active, self, servedEpoch } = state;
  if (active === undefined || servedEpoch > 0 || !isDiskFull(state)) return false;
  return memberOf(active, self)?.state === MemberState.SYNCING;
}

/** Staged writes may not be on the member's disk yet. Each byte costs two: one to store it, and one to compact it. */
export function noteRoom({ space, ledger }: NodeState, id: string, room: number | undefined): void {
  if (room === undefined) space.diskLimits.delete(id);
  else space.diskLimits.set(id, ledger.bytes - ledger.stagedBytes + room / 2);
}

/** Takes a reading, and raises or clears the alarm. */
export function tickSpace(turn: Turn, reading: SpaceReading, now: number): void {
  const { state } = turn;
  const { space, ledger, active, self, bounds } = state;
  space.reading = reading;
  space.diskRoomBytes = roomOf(reading);
  noteRoom(state, self.id, space.diskRoomBytes);
  if (active === undefined && !state.removed && hasUselessPart(state))
    startOver(turn, 'its partial snapshot is damaged, or takes too much of the disk');
  if (isTooFullToSync(state)) closeUp(turn, 'the disk of this member is full');
  // The reading counts only committed writes.
  const quotaLeft = (bounds.quotaBytes ?? Infinity) - reading.dataBytes;
  space.quotaLimit = ledger.bytes - ledger.stagedBytes + quotaLeft;
  const before = space.alarm;
  const spareBytes = Math.min(resumeBytes, (reading.disk?.totalBytes ?? Infinity) / 32);
  // After a compaction or an eviction the figures alone decide.
  const lasts = before?.historyFrom === ledger.historyFrom && before.epoch === active?.epoch;
  if (
    lasts &&
    (now - before.since < alarmMsMin ||
      whatIsShort(state, 0, spareBytes, before.refusedBytes) !== undefined)
  )
    return;
  space.alarm = undefined;
  raiseAlarm(state, 0, now);
  if (before !== space.alarm) turn.effect({ type: 'beat' });
}

/** Refuses a record that adds a value or a lease while space is short. @param draftBytes of writes that are not in the log yet */
export function whyNoSpace(
  state: NodeState,
  record: LogRecord,
  draftBytes: number,
): Refusal | undefined {
  const { space, bounds, lastTick } = state;
  const { quotaBytes } = bounds;
  const addedBytes = quotaBytes === undefined ? 0 : bytesAddedBy(record);
  // No compaction could end an alarm for this write.
  if (quotaBytes !== undefined && addedBytes > quotaBytes) {
    const message = `the write has ${addedBytes} bytes, and the whole quota has ${quotaBytes}: nothing was applied. Raise --quota-bytes, or send less`;
    return { reason: 'DISK_FULL', message };
  }
  if (space.alarm === undefined) raiseAlarm(state, draftBytes, lastTick?.now ?? 0, addedBytes);
  const { alarm } = space;
  if (alarm === undefined) return undefined;
  const grows =
    record.$case === 'leaseGranted' || writesOf(record).some(({ value }) => value !== undefined);
  if (!grows) return undefined;
  const message = `${alarm.why}: nothing was applied. Delete keys and compact the history, or make room; writes then resume by themselves`;
  return { reason: 'DISK_FULL', message };
}

function bytesAddedBy(record: LogRecord): number {
  let bytes = 0;
  for (const { key, value } of writesOf(record)) bytes += value ? key.length + value.length : 0;
  return bytes;
}

/** Bytes of writes that the quota and the disk of this node still take. */
export function bytesLeft({ space, ledger }: NodeState): number {
  return Math.min(space.quotaLimit - ledger.bytes, (space.diskRoomBytes ?? Infinity) / 2);
}

/**
 * History may take as many bytes as the fullest disk still takes: half of the room that the live data leaves. A little is always kept,
 * since it would free too little to end an alarm.
 *
 * `--quota-bytes` counts only beside a quota of a prefix, which promises room to the other prefixes. Users of etcd expect NOSPACE.
 */
export function historyBytesMax({ space, ledger, active, bounds }: NodeState): number {
  let limit = Infinity;
  for (const member of active?.members ?? [])
    if (active && countsIn(active, member))
      limit = Math.min(limit, space.diskLimits.get(member.id) ?? Infinity);
  const ofDisks = Math.max(limit - ledger.bytes, resumeBytes);
  if (bounds.quotaBytes === undefined || ledger.users.quotas === undefined) return ofDisks;
  return Math.min(ofDisks, Math.max(space.quotaLimit - ledger.bytes, bounds.quotaBytes / 16));
}

/** Is space so short at this node that it should free what it can after each compaction, however little? */
export function isTight(state: NodeState): boolean {
  return bytesLeft(state) < stagedBytesMax;
}

export type SpaceReport = Pick<
  NodeVitals,
  'diskRoomBytes' | 'noSpace' | 'noSpaceCause' | 'dataBytes' | 'quotaBytes'
>;

export function spaceReport({ space, bounds }: NodeState): SpaceReport {
  return {
    diskRoomBytes: space.diskRoomBytes,
    noSpace: space.alarm?.why ?? '',
    noSpaceCause: space.alarm?.cause,
    dataBytes: space.reading.dataBytes,
    quotaBytes: bounds.quotaBytes ?? 0,
  };
}

/** The shares of the index's memory: for the keys of the newest state, and for past versions. */
const indexShares = { keysMax: 0.8, versionsMax: 0.2 } as const;

/** How many keys, or past versions, fit into their share of the index, if they take as much memory as the present ones. */
export function indexBound({ space }: NodeState, name: keyof typeof indexShares): number {
  const { keys = 0, pastVersions = 0, indexBytes = 0, memoryBytes } = space.reading;
  if (memoryBytes === undefined || indexBytes === 0) return Infinity;
  const bytesOfVersion = indexBytes / (keys + pastVersions);
  return Math.floor((indexShares[name] * indexBytesMax(memoryBytes)) / bytesOfVersion);
}

/** Has the disk room for the output of a compaction? One that fails ends the process. */
export function canRewrite({ space }: NodeState, bytes: number): boolean {
  return (space.reading.disk?.freeBytes ?? Infinity) > Math.min(bytes, compactionBytesMax);
}

function raiseAlarm(state: NodeState, draftBytes: number, since: number, refusedBytes = 0): void {
  const { active, self, ledger } = state;
  if (active === undefined) return;
  const shortage = whatIsShort(state, draftBytes, 0, refusedBytes);
  if (shortage === undefined || !isHead(active, self)) return;
  state.space.alarm = {
    ...shortage,
    since,
    refusedBytes,
    historyFrom: ledger.historyFrom,
    epoch: active.epoch,
  };
}

/**
 * Undefined if there is room.
 * @param spareBytes of further writes that the disks must be able to take
 * @param addedBytes of a write that must fit into the quota
 */
function whatIsShort(
  state: NodeState,
  draftBytes: number,
  spareBytes: number,
  addedBytes: number,
): Shortage | undefined {
  const { space, ledger, active, bounds } = state;
  const bytes = ledger.bytes + draftBytes;
  if (bytes + addedBytes >= space.quotaLimit) {
    const why = `the data and its history have reached the quota of ${bounds.quotaBytes} bytes (--quota-bytes)`;
    return { cause: NoSpaceCause.QUOTA, why };
  }
  const keysMax = indexBound(state, 'keysMax');
  if ((space.reading.keys ?? 0) >= keysMax) {
    const why = `the memory limit of ${state.self.id} allows ${keysMax} keys of this length`;
    return { cause: NoSpaceCause.HEAP, why };
  }
  if (space.reading.isHeapFull === true) {
    const why = `the heap of ${state.self.id} is nearly full (its memory limit, or NODE_OPTIONS=--max-old-space-size)`;
    return { cause: NoSpaceCause.HEAP, why };
  }
  const short = active?.members.find(
    (m) => bytes + spareBytes >= (space.diskLimits.get(m.id) ?? Infinity) && countsIn(active, m),
  );
  return short && { cause: NoSpaceCause.DISK, why: `the disk of ${short.id} is nearly full` };
}
