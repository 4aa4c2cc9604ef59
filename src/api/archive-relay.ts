import { KeychainError } from '../base/errors.js';
import {
  ArchiveService,
  type EraseRequest,
  type EraseResponse,
  type ListTimelinesResponse,
} from '../gen/keychaindb/v1/archive.js';
import { ServerService } from '../gen/keychaindb/v1/server.js';
import { nodesOf, servingOf } from '../model/view.js';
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
    unary(ArchiveService.erase, (call, { revision, timeoutMs }) =>
      this.#erase({
        revision,
        timeoutMs: Math.ceil(Math.min(timeoutMs || call.timeoutMs, snapshotMsMax)),
      }),
    ),
  ];

  /** R42. The nodes and then the archive each get the time of the request. */
  async #erase(request: EraseRequest): Promise<EraseResponse> {
    const options = { timeoutMs: request.timeoutMs + graceMs };
    const at = async (place: string, call: Promise<EraseResponse>): Promise<EraseResponse> => {
      const { left, needsCompaction } = await call.catch((thrown: unknown) => {
        const { message, metadata } = KeychainError.from(thrown);
        return { left: metadata['archive'] === 'none' ? [] : [message], needsCompaction: 0 };
      });
      return { left: left.map((why) => `${place}: ${why}`), needsCompaction };
    };
    const addresses = new Map(nodesOf(this.#proxy.view).map(({ id, address }) => [id, address]));
    const answers = await Promise.all(
      [...addresses].map(([id, address]) =>
        at(id, this.#network.call(address, ServerService.erase, request, options)),
      ),
    );
    const needsCompaction = Math.max(0, ...answers.map((each) => each.needsCompaction));
    if (needsCompaction > 0) return { left: [], needsCompaction };
    const ofArchive = await at(
      'the archive',
      this.#atShipper((address) =>
        this.#network.call(address, ServerService.eraseArchive, request, options),
      ),
    );
    return { left: [...answers, ofArchive].flatMap(({ left }) => left), needsCompaction };
  }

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
