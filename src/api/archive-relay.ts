import { KeychainError } from '../base/errors.js';
import { ArchiveService, type ListTimelinesResponse } from '../gen/keychaindb/v1/archive.js';
import { tailOf } from '../model/view.js';
import type { ProxyHandle } from '../proxy/runtime.js';
import { type Method, unary } from '../rpc/method.js';
import type { Network } from '../rpc/network.js';

/** The tail answers at the time that the request names. Its answer needs a moment more. */
const graceMs = 2_000;
export const snapshotMsMax = 86_400_000;

/** A proxy passes the calls about the archive on to the tail, which writes it (R37). */
export class ArchiveRelay {
  readonly #proxy: Pick<ProxyHandle, 'view'>;
  readonly #network: Network;

  constructor(proxy: Pick<ProxyHandle, 'view'>, network: Network) {
    this.#proxy = proxy;
    this.#network = network;
  }

  readonly methods: readonly Method[] = [
    unary(ArchiveService.listTimelines, (call) => this.timelines(call.timeoutMs)),
    unary(ArchiveService.takeSnapshot, async (call, request) => {
      const timeoutMs = Math.ceil(Math.min(request.timeoutMs || call.timeoutMs, snapshotMsMax));
      const options = { timeoutMs: timeoutMs + graceMs };
      return this.#network.call(
        this.#tail(),
        ArchiveService.takeSnapshot,
        { ...request, timeoutMs },
        options,
      );
    }),
  ];

  async timelines(timeoutMs: number): Promise<ListTimelinesResponse> {
    return this.#network.call(this.#tail(), ArchiveService.listTimelines, {}, { timeoutMs });
  }

  #tail(): string {
    const tail = tailOf(this.#proxy.view);
    if (tail === undefined)
      throw new KeychainError('NOT_SERVING', 'the chain has no tail now: try again');
    return tail.address;
  }
}
