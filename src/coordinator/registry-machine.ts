import { BehaviorSubject, Subject } from 'rxjs';
import { assert } from '../base/assert.js';
import { RegistryCommand, RegistryResult, type View } from '../gen/keychaindb/v1/coordinator.js';
import type { CommittedEntry, ReplicatedStateMachine } from '../raft/raft.js';
import { assertView } from './registry/invariants.js';
import { decide } from './registry/registry.js';
import { emptyRegistry, evolve, type RegistryState } from './registry/registry-state.js';
import { decodeRegistry, encodeRegistry } from './registry/snapshot.js';

/** The registry on the Raft log, which gives every coordinator the same events in the same order. */
export class RegistryMachine implements ReplicatedStateMachine {
  readonly state$ = new BehaviorSubject<RegistryState>(emptyRegistry);
  /** The id in each command that adds a member, also if it was a member already. */
  readonly added$ = new Subject<string>();

  get state(): RegistryState {
    return this.state$.value;
  }

  apply(entry: CommittedEntry): Uint8Array {
    const { state, reason, message } = applyCommand(this.state, entry.payload, entry.at);
    const isNew = state !== this.state;
    if (isNew) assertView(this.state.view, state.view);
    if (isNew) this.state$.next(state);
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
    this.state$.next(state);
  }
}

export interface Applied {
  readonly state: RegistryState;
  readonly reason: string;
  readonly message: string;
  readonly view: View;
}

/** Applies one entry: for the state machine, and for tools that replay a log. */
export function applyCommand(state: RegistryState, payload: Uint8Array, at: number): Applied {
  const { events, reason, message } = decide(state, RegistryCommand.decode(payload));
  const next = events.reduce((before, event) => evolve(before, event, at), state);
  return { state: next, reason, message, view: next.view };
}
