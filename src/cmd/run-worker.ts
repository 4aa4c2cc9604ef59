import cluster from 'node:cluster';
import { BehaviorSubject } from 'rxjs';
import type { ClusterKey } from '../base/cluster-key.js';
import { exitCodes } from '../base/exit-codes.js';
import type { HealthCheck } from '../net/http/health.js';
import { startServer } from '../server/roles/server.js';
import { proxyProcess } from './roles.js';
import { failed, keepDebuggerShut } from './terminal/process.js';
import { avoidDeadlockAtExit } from './v8/exit.js';
import { avoidFastApiCalls } from './v8/fast-calls.js';
import { tuneV8 } from './v8/tuning.js';
import { Channel, ownAnswer, siblingsOf } from './workers/siblings.js';
import type { FromPrimary, FromWorker, WorkerPlan } from './workers/workers.js';

/* A worker of a proxy or a server, as the primary of workers/workers.ts starts it. */

/** Milliseconds that the primary may take to collect the answers of all processes. */
const gatheredMs = 2_000;

export async function runWorker(): Promise<never> {
  keepDebuggerShut();
  avoidDeadlockAtExit();
  avoidFastApiCalls();
  tuneV8('command');
  try {
    await work();
    process.exit(exitCodes.ok);
  } catch (error) {
    // The worker has open timers and connections: don't wait for them.
    process.exit(failed(error));
  }
}

/** Serves until the primary dismisses this worker, or is gone. */
async function work(): Promise<void> {
  const nearReady$ = new BehaviorSubject(false);
  const serverChecks$ = new BehaviorSubject<readonly HealthCheck[]>([]);
  const key$ = new BehaviorSubject<ClusterKey | undefined>(undefined);
  const dismissed = new Promise<void>((resolve) => {
    process.on('message', (message: FromPrimary) => {
      if (message.type === 'stop') resolve();
      if (message.type === 'health') {
        key$.next(message.key);
        nearReady$.next(message.isNodeReady);
        serverChecks$.next(message.checks);
      }
    });
    process.once('disconnect', resolve);
  });
  // A worker loses messages that come before it listens, so the primary waits for this one. It answers with `run`.
  tell({ type: 'begins' });
  const plan = await new Promise<WorkerPlan>((resolve) => {
    process.on(
      'message',
      (message: FromPrimary) => message.type === 'run' && resolve(message.plan),
    );
  });

  const { config, host } = await proxyProcess(plan, { nearReady$, serverChecks$ });
  key$.subscribe((key) => key && host.handshake.keys?.take(key));
  const channel = new Channel(tell, gatheredMs, (question) => ownAnswer(question, host.telemetry));
  process.on('message', (message: FromPrimary) => {
    if (message.type === 'question' || message.type === 'answer') void channel.heard(message);
  });
  const running = await startServer(config, { ...host, siblings: siblingsOf(channel.ask) });
  leaveAtSignals();
  void dismissed.then(() => running.stop({ leaves: false }));
  void running.ready.then((address) => tell({ type: 'listens', address }));
  await running.exited;
}

/**
 * At a signal the worker asks the primary to dismiss it: the primary gives it no connection after that, so no connection is
 * lost. A second signal ends the worker at once.
 */
function leaveAtSignals(): void {
  // Otherwise, if the primary is gone, Node would end this worker at once, with its requests unanswered.
  if (cluster.worker !== undefined) cluster.worker.exitedAfterDisconnect = true;
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => tell({ type: 'leaves' }));
  // The primary gets this signal too, and decides.
  process.on('SIGHUP', () => undefined);
}

/** Sends nothing if the primary is gone. */
function tell(message: FromWorker): void {
  if (process.connected) process.send?.(message, undefined, undefined, () => undefined);
}
