import { KeychainError } from '../base/errors.js';
import { ArchiveService, type ListTimelinesResponse } from '../gen/keychaindb/v1/archive.js';
import { servingOf } from '../model/view.js';
import type { ProxyHandle } from '../proxy/runtime.js';
import { type Method, unary } from '../rpc/method.js';
import type { Network } from '../rpc/network.js';

/** The shipper answers at the time that the request names. Its answer needs a moment more. */
const graceMs = 2_000;
export const snapshotMsMax = 86_400_000;

/** A proxy passes the calls about the archive on to the last serving member that has one, which writes it (R37). */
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
      return this.#atShipper((address) =>
        this.#network.call(
          address,
          ArchiveService.takeSnapshot,
          { ...request, timeoutMs },
          options,
        ),
      );
    }),
  ];

  async timelines(timeoutMs: number): Promise<ListTimelinesResponse> {
    return this.#atShipper((address) =>
      this.#network.call(address, ArchiveService.listTimelines, {}, { timeoutMs }),
    );
  }

  async #atShipper<Result>(call: (address: string) => Promise<Result>): Promise<Result> {
    let refusal = new KeychainError('NOT_SERVING', 'the chain has no tail now: try again');
    for (const { address } of servingOf(this.#proxy.view).toReversed()) {
      try {
        return await call(address);
      } catch (thrown) {
        refusal = KeychainError.from(thrown);
        if (refusal.metadata['archive'] !== 'none') throw thrown;
      }
    }
    throw refusal;
  }
}
