import { commandLine } from '../../base/shell-command.js';
import type {
  ChainStatusResponse,
  ClusterStatusResponse,
} from '../../gen/keychaindb/v1/coordinator.js';
import type { Participant } from './participants.js';

import type { ProblemKind } from './problem-kinds.js';

/*
 * What is wrong with a cluster, and how to repair it. Three rules hold for all advice:
 *
 * - One cause is one problem. A dead server is not also a silent coordinator, a short chain, and a peer that others do not hear.
 * - The steps of a problem are alternatives. The harmless one comes first, and one that cannot be undone is marked.
 * - A step is offered only if it can succeed now: without a majority of the coordinators, no member can be replaced or removed.
 *
 * test/long/advice.test.ts follows the steps on real clusters.
 */

export interface Problem {
  readonly kind: ProblemKind;
  /** The server or process that has the problem; '' if it is the cluster's. */
  readonly id: string;
  readonly message: string;
  /** All steps in one line. */
  readonly command: string;
  readonly steps: readonly Step[];
  /** It passes by itself. */
  readonly passing: boolean;
}

export interface Step {
  readonly text: string;
  /** Quoted for a shell; '' if the step has none. `…` stands for the other flags of a process. */
  readonly command: string;
  readonly irreversible: boolean;
}

export interface Situation {
  readonly chain: ChainStatusResponse;
  readonly cluster: ClusterStatusResponse;
  readonly participants: readonly Participant[];
  /** The flags with which the operator reaches this cluster, such as --endpoints. */
  readonly connection: readonly string[];
}

export function persistent(kind: ProblemKind, id: string, message: string, steps: Step[]): Problem {
  const lines = steps.map(
    ({ text, command, irreversible }) =>
      `${text}${irreversible ? ' (cannot be undone)' : ''}${command && `: ${command}`}`,
  );
  return { kind, id, message, command: lines.join('; '), steps, passing: false };
}

export function transient(kind: ProblemKind, id: string, message: string, text = 'wait'): Problem {
  return { ...persistent(kind, id, message, [step(text)]), passing: true };
}

export function step(text: string, command = ''): Step {
  return { text, command, irreversible: false };
}

export function restart(id: string): Step {
  return step(`start ${id} again, with its usual command and its data directory`);
}

export function irreversible(text: string, command = ''): Step {
  return { text, command, irreversible: true };
}

export function clientCommand(
  { connection }: Situation,
  words: string[],
  operands: string[],
): string {
  return commandLine([...words, ...connection], operands);
}

export function processCommand(...words: string[]): string {
  return `${commandLine(words)} …`;
}

export function hasServers({ participants }: Situation): boolean {
  return participants.some(({ isServer }) => isServer);
}

export function hasMajority({ cluster }: Situation): boolean {
  const voters = cluster.coordinators.filter(({ learner }) => !learner);
  return cluster.leader !== '' && 2 * voters.filter((c) => c.answered).length > voters.length;
}

function answering({ cluster }: Situation): string {
  return cluster.coordinators.flatMap((c) => (c.answered ? [c.address] : [])).join();
}

/** Starts one more server, or one more process of a role. */
export function addition(role: 'node' | 'coordinator', situation: Situation): Step {
  if (hasServers(situation)) {
    return step(
      'start another server, with a new --id, an empty --data-dir, and a --cluster that lists all servers',
    );
  }
  const others = answering(situation);
  const flags = role === 'node' ? ['--join', '--coordinators', others] : ['--join', others];
  const text = `start another ${role}, with a new --id and an empty --data-dir`;
  return step(text, processCommand(role, ...flags));
}

export function mebibytes(bytes: number): string {
  return `${(bytes / 2 ** 20).toFixed(1)} MiB`;
}
