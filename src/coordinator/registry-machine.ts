import { createHash } from 'node:crypto';
import { BehaviorSubject, Subject } from 'rxjs';
import { assert } from '../base/assert.js';
import { RegistryCommand, RegistryResult, View } from '../gen/keychaindb/v1/coordinator.js';
import type { Envelope } from '../gen/keychaindb/v1/log.js';
import type { CommittedEntry, ReplicatedStateMachine } from '../raft/raft.js';
import { type DurableState, snapshotId } from '../raft/state.js';
import { RecentChanges } from './recent-changes.js';
import { assertView } from './registry/invariants.js';
import { decide } from './registry/registry.js';
import {
  decodeRegistry,
  emptyRegistry,
  encodeRegistry,
  evolve,
  type RegistryEvent,
  type RegistryState,
} from './registry/registry-state.js';

/** The registry on the Raft log, which gives every coordinator the same events in the same order. */
export class RegistryMachine implements ReplicatedStateMachine {
  readonly state$ = new BehaviorSubject<RegistryState>(emptyRegistry);
  /** The id in each command that adds a member, also if it was a member already. */
  readonly added$ = new Subject<string>();
  readonly recent = new RecentChanges();

  get state(): RegistryState {
    return this.state$.value;
  }

  apply(entry: CommittedEntry): Uint8Array {
    const { state, reason, message, evicted } = applyCommand(this.state, entry.payload, entry.at);
    this.recent.viewApplied(state.view, entry.at, evicted);
    if (state !== this.state) this.state$.next(state);
    const { command } = RegistryCommand.decode(entry.payload);
    if (command?.$case === 'addMember' && reason === '') this.added$.next(command.value.id);
    return RegistryResult.encode({ reason, message, view: state.view }).finish();
  }

  snapshot(): Uint8Array {
    return encodeRegistry(this.state);
  }

  restore(snapshot: Uint8Array): void {
    const state = decodeRegistry(snapshot);
    assert(state.view.epoch >= this.state.view.epoch, 'a snapshot never goes back', {
      own: this.state.view.epoch,
      snapshot: state.view.epoch,
    });
    this.recent.viewApplied(state.view);
    this.state$.next(state);
  }
}

export interface Applied {
  readonly state: RegistryState;
  readonly reason: string;
  readonly message: string;
  readonly evicted: RegistryEvent['evicted'];
}

/** Applies one entry: for the state machine, and for tools that replay a log. */
function applyCommand(state: RegistryState, payload: Uint8Array, at: number): Applied {
  const { events, reason, message } = decide(state, RegistryCommand.decode(payload));
  const next = events.reduce((before, event) => evolve(before, event, at), state);
  if (next !== state) assertView(state.view, next.view);
  return { state: next, reason, message, evicted: events[0]?.evicted };
}

/** Applies one entry of a coordinator's log to the registry; undefined for a leader's own entry. */
export function replayEntry(state: RegistryState, entry: Envelope): Applied | undefined {
  if (entry.payload.byteLength === 0 || entry.isGroup) return undefined;
  return applyCommand(state, entry.payload, entry.at);
}

/** The registry after all entries of a log, from its beginning or from the registry in a snapshot. */
export function replayEntries(
  entries: Iterable<Envelope>,
  from: RegistryState = emptyRegistry,
): RegistryState {
  let state = from;
  for (const entry of entries) state = replayEntry(state, entry)?.state ?? state;
  return state;
}

/** The registry after the last entry that a coordinator has stored. That entry may be uncommitted. */
export function storedRegistry({ snapshot, log }: DurableState): RegistryState {
  const blocks = log.between(snapshotId(snapshot).index + 1, log.last.index);
  const entries = blocks.flatMap((block) => block.entries);
  return replayEntries(entries, snapshot && decodeRegistry(snapshot.state));
}

/** SHA-256 in hex of the registry: equal at two coordinators that have applied the same entries. */
export function registryHash({ view, incarnations, forgotten, progress }: RegistryState): string {
  const hash = createHash('sha256').update(View.encode(view).finish());
  for (const id of [...incarnations.keys()].sort()) {
    hash.update(` ${id.length} ${id} ${incarnations.get(id) ?? 0}`);
  }
  if (forgotten > 0) hash.update(` ${forgotten}`);
  const { committed, served } = progress;
  if (committed.index > 0) hash.update(` ${committed.generation}:${committed.index}`);
  for (const id of [...served.keys()].sort()) hash.update(` ${id.length} ${id} ${served.get(id)}`);
  return hash.digest('hex');
}
