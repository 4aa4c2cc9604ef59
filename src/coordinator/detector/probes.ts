import type { Timing } from '../../base/timing.js';
import type { Member, View } from '../../gen/keychaindb/v1/coordinator.js';
import { isServing } from '../../model/view.js';
import type { ProbeAnswer } from '../../rpc/streams/probe.js';
import { mayServeAlone } from './limits.js';

/** A process that is probed: its kernel is asked whether the process is there. All times are monotonic milliseconds. */
export interface Probed {
  readonly id: string;
  readonly incarnation: number;
  readonly address: string;
  /** The process has ended its heartbeat stream, and has not been heard since. */
  hasEnded: boolean;
  /** When the newest probe began. */
  probedAt: number;
  /** When the present row of refused probes began; undefined: the newest probe was not refused. */
  refusedAt: number | undefined;
  /** When the newest probe that was accepted began. */
  acceptedAt: number;
}

type Process = Pick<Member, 'id' | 'incarnation' | 'address'>;

/** The results of probes, by node id. A heartbeat clears the evidence against its node. */
export class Probes {
  readonly #all = new Map<string, Probed>();

  /** The last heartbeat stream of this process has ended, and this coordinator did not end it. */
  ended(process: Process): void {
    this.#of(process).hasEnded = true;
  }

  heard(id: string): void {
    const probed = this.#all.get(id);
    if (probed === undefined) return;
    probed.hasEnded = false;
    probed.refusedAt = undefined;
  }

  /** Forgets the processes of nodes that are not in the chain. */
  keepOnly({ members }: View): void {
    for (const id of this.#all.keys()) {
      if (!members.some((m) => m.id === id)) this.#all.delete(id);
    }
  }

  /**
   * The members to probe now: those with an ended stream. When one of them has been gone for a heartbeat interval, also all
   * serving members, as each may show that it has not died with the other (last-copy.ts).
   */
  due(view: View, { heartbeatMs }: Timing, now: number): readonly Probed[] {
    const { members } = view;
    const isGone =
      mayServeAlone(view) && members.some((m) => this.goneSince(m, heartbeatMs) <= now);
    const asked = members.filter((m) => this.hasEnded(m) || (isGone && isServing(m)));
    return asked.map((m) => this.#of(m)).filter(({ probedAt }) => now - probedAt >= heartbeatMs);
  }

  /** A refusal counts for nothing if the process has been heard again in the meantime. */
  answered(probed: Probed, beganAt: number, answer: ProbeAnswer, now: number): void {
    if (this.#all.get(probed.id) !== probed) return;
    if (answer === 'accepted') probed.acceptedAt = beganAt;
    const isRefused = answer === 'refused' && probed.hasEnded;
    probed.refusedAt = isRefused ? (probed.refusedAt ?? now) : undefined;
  }

  hasEnded(member: Process): boolean {
    return this.#find(member)?.hasEnded === true;
  }

  /** When the port has refused for a whole heartbeat interval, in which a living process would have sent a heartbeat. */
  goneSince(member: Process, heartbeatMs: number): number {
    return (this.#find(member)?.refusedAt ?? Number.POSITIVE_INFINITY) + heartbeatMs;
  }

  /** Did the process accept a probe that began at this time, or later? */
  isThereSince(member: Process, since: number): boolean {
    const probed = this.#find(member);
    return probed !== undefined && !probed.hasEnded && probed.acceptedAt >= since;
  }

  #find({ id, incarnation }: Process): Probed | undefined {
    const probed = this.#all.get(id);
    return probed?.incarnation === incarnation ? probed : undefined;
  }

  #of({ id, incarnation, address }: Process): Probed {
    const known = this.#find({ id, incarnation, address });
    if (known !== undefined) return known;
    const never = Number.NEGATIVE_INFINITY;
    const times = { probedAt: never, acceptedAt: never, refusedAt: undefined };
    const fresh = { id, incarnation, address, hasEnded: false, ...times };
    this.#all.set(id, fresh);
    return fresh;
  }
}
