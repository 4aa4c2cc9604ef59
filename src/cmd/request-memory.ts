import { systemClock } from '../base/clock.js';
import { Arriving } from '../rpc/request-memory.js';
import { AnswerMemory } from '../rpc/response-budget.js';
import type { Metrics } from '../telemetry/metrics.js';

/** Limits the memory of a process for requests and answers, over gRPC and HTTP. */
export interface RequestMemory {
  readonly arriving: Arriving;
  readonly answers: AnswerMemory;
}

/** One for each process, with its metrics. */
export function requestMemory(metrics: Metrics): RequestMemory {
  const arriving = new Arriving();
  const answers = new AnswerMemory(systemClock);
  metrics.queues(() => [
    { name: 'arriving_bytes', length: arriving.bytes, limit: arriving.limit },
    { name: 'unfetched_bytes', length: answers.bytes, limit: answers.limit },
  ]);
  return { arriving, answers };
}
