import cluster from 'node:cluster';
import { BehaviorSubject } from 'rxjs';
import { Siblings } from './siblings.js';
import type { FromPrimary, FromWorker, WorkerPlan } from './worker-messages.js';

/** A worker's side of its channel to the primary, and through it to the other workers. */
export class WorkerLink extends Siblings {
  readonly nodeReady$ = new BehaviorSubject(false);
  readonly #stop: Promise<void>;

  private constructor() {
    super(tell);
    this.#stop = new Promise((resolve) => {
      process.on('message', (message: FromPrimary) => {
        if (message.type === 'stop') resolve();
        else if (message.type === 'node') this.nodeReady$.next(message.isReady);
        else this.heard(message);
      });
    });
  }

  /** Resolves when the primary has said which proxy this worker is to run. */
  static begin(): Promise<{ readonly link: WorkerLink; readonly plan: WorkerPlan }> {
    return new Promise((resolve) => {
      const heard = (message: FromPrimary): void => {
        if (message.type !== 'run') return;
        process.off('message', heard);
        resolve({ link: new WorkerLink(), plan: message.plan });
      };
      process.on('message', heard);
      // A worker loses messages that come before it listens, so the primary waits for this one.
      tell({ type: 'begins' });
    });
  }

  listens(grpc: string, http = grpc): void {
    tell({ type: 'listens', grpc, http });
  }

  /**
   * Resolves when the primary says so, or is gone. At a signal the worker asks the primary to dismiss it: the primary gives
   * it no connection after that, so no connection is lost. A second signal ends the worker at once.
   */
  async untilStopped(): Promise<void> {
    // Otherwise, if the primary is gone, Node would end this worker at once, with its requests unanswered.
    if (cluster.worker !== undefined) cluster.worker.exitedAfterDisconnect = true;
    const leaves = (): void => tell({ type: 'leaves' });
    process.once('SIGINT', leaves);
    process.once('SIGTERM', leaves);
    // The primary gets this signal too, and decides.
    process.on('SIGHUP', () => undefined);
    const gone = new Promise<void>((resolve) => {
      process.once('disconnect', resolve);
    });
    await Promise.race([this.#stop, gone]);
  }
}

/** Sends nothing if the primary is gone. */
function tell(message: FromWorker): void {
  if (process.connected) process.send?.(message, undefined, undefined, () => undefined);
}
