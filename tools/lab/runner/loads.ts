/* The table of loads. */
import type { CheckName } from './checks.js';
import { greedyLoad } from './loads/greedy.js';
import { mixedLoad } from './loads/mixed.js';
import { clients, http, locks, type Pace, ranges, steady } from './loads/requests.js';
import { visitors } from './loads/visitors.js';
import type { ClusterPlan } from './run/plan.js';
import type { Run, RunningLoad } from './run/run.js';

export interface Load {
  start(run: Run, pace: Pace): Promise<RunningLoad>;
  readonly needs?: ClusterPlan;
  readonly checks?: readonly CheckName[];
}

export const loads: Readonly<Record<string, Load>> = {
  mixed: { start: mixedLoad, checks: ['complete-chain', 'replay'] },
  steady: { start: steady, checks: ['complete-chain'] },
  http: { start: http, checks: ['complete-chain'] },
  ranges: { start: ranges, checks: ['complete-chain'] },
  locks: { start: locks, checks: ['complete-chain'] },
  clients: { start: clients, checks: ['complete-chain'] },
  greedy: { start: greedyLoad, needs: { count: 3, memoryMiB: 512, withoutIpc: true } },
  visitors: { start: visitors, needs: { count: 3, isSecure: true }, checks: ['no-leak'] },
};
