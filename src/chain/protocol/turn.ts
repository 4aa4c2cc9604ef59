import type { Header, PeerMessage } from '../../gen/keychaindb/v1/chain.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { LogPosition } from '../../gen/keychaindb/v1/kv.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import type { LogBlock } from '../../log/block.js';
import { isHead, isShort, type Name, sameName, whyShort } from '../../model/view.js';
import { decodeEntry, type StoreChanges } from '../ledger/fold.js';
import type { ChainEvent } from './events.js';
import { evolve } from './evolve.js';
import type { ChainEffect } from './inputs.js';
import type { Refusal, Token } from './messages.js';
import type { NodeState } from './state.js';

/** One step of the core. An event is applied as soon as it is decided, so that the next decision of the same step sees it. */
export class Turn {
  readonly state: NodeState;
  readonly events: ChainEvent[] = [];
  /** Released when the events of the step are as durable as they have to be. */
  readonly effects: ChainEffect[] = [];
  readonly changes: StoreChanges | undefined;

  constructor(state: NodeState, changes: StoreChanges | undefined) {
    this.state = state;
    this.changes = changes;
  }

  emit(event: ChainEvent): void {
    this.events.push(event);
    evolve(this.state, event, this.changes);
  }

  /** @param stored the block came from the log */
  append(block: LogBlock, stored = false): void {
    this.emit({ type: 'BlockAppended', block, entries: block.entries.map(decodeEntry), stored });
  }

  effect(effect: ChainEffect): void {
    this.effects.push(effect);
  }

  say(to: Name & { readonly address: string }, message: PeerMessage['message']): void {
    this.effects.push({ type: 'say', to, message: { header: headerTo(this.state, to), message } });
  }

  refuse(token: Token, { reason, message }: Refusal): void {
    this.effects.push({ type: 'refuse', token, reason, message });
  }
}

/** The active view, if this node is its head and has not been removed. A short view has no head: it stages nothing (C2). */
export function viewAsHead({ active, removed, self }: NodeState): View | undefined {
  if (isShort(active)) return undefined;
  return active !== undefined && !removed && isHead(active, self) ? active : undefined;
}

export function notHead({ self, active }: NodeState): Refusal {
  if (active !== undefined && isShort(active)) {
    return { reason: 'NOT_SERVING', message: `${whyShort(active)}; nothing was applied` };
  }
  const message = `${self.id} is not the head of the chain: the view names it`;
  return { reason: 'NOT_HEAD', message };
}

/** Names an entry of this node's log for a proxy (R15). */
export function positionOf({ active }: NodeState, { generation, index }: EntryId): LogPosition {
  return { lineage: active?.lineage ?? 0, generation, index };
}

/** The last header for each recipient. It only saves work: an unchanged header is not encoded again. */
const headers = new WeakMap<Name, { readonly self: Name; readonly header: Header }>();

/** The header of every chain message (R1). */
export function headerTo(state: NodeState, to: Name): Header {
  const epoch = state.active?.epoch ?? 0;
  const seenEpoch = state.seen?.epoch ?? 0;
  const lineage = state.seen?.lineage ?? 0;
  const { self, chainId } = state;
  const last = headers.get(to);
  const known = last?.self === self ? last.header : undefined;
  if (known?.epoch === epoch && known.seenEpoch === seenEpoch && known.lineage === lineage)
    return known;
  const from = { id: self.id, incarnation: self.incarnation };
  const header = {
    chainId,
    lineage,
    epoch,
    seenEpoch,
    from,
    to: { id: to.id, incarnation: to.incarnation },
  };
  headers.set(to, { self, header });
  return header;
}

/** Is the message for this incarnation of this node, of this chain and lineage? */
export function isForMe(
  state: NodeState,
  header: Header | undefined,
): header is Header & { readonly from: Name } {
  return (
    header?.from !== undefined &&
    header.to !== undefined &&
    header.chainId === state.chainId &&
    (state.seen === undefined || header.lineage === state.seen.lineage) &&
    sameName(header.to, state.self)
  );
}
