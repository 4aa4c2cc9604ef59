import { pause } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { MemberState, type View } from '../../gen/keychaindb/v1/coordinator.js';
import { KeyExchangeService } from '../../gen/keychaindb/v1/key.js';
import { everyoneIn } from '../../model/view.js';
import type { Enabling } from '../../proxy/login/logins.js';
import { writeAttemptMs } from '../../rpc/retry/retry.js';
import { errorResult } from '../../rpc/streams/operation-error.js';
import { clientsPassForPeers, type Host } from '../host.js';

/** Milliseconds between two questions whether a process is closed. */
const pollMs = 25;
/** A client repeats its write after `writeAttemptMs`, and the repetition would need a login. */
const waitMsMax = 0.8 * writeAttemptMs;

const keylessProxy =
  'users stay off: with them the peer ports close, and a separate proxy gets no cluster key. Give the cluster peer certificates first (docs/security.md)';

/**
 * K1: `auth enable` waits for the peer ports to close, but not beyond `waitMsMax`: its success does not prove that they have.
 * It is refused where it would cut this proxy off, or where clients pass for peers.
 * @param isOfServer the proxy gets the key from its server
 */
export function closing(
  host: Host,
  isOfServer: boolean,
  viewOf: () => View | undefined,
): Enabling | undefined {
  const { handshake, unnamedPeers } = host;
  if (handshake.keys === undefined && unnamedPeers?.ignoresNames !== true) return undefined;
  return async (asked, enable) => {
    if (unnamedPeers?.isCaInUse)
      return errorResult(asked.id, new KeychainError('BAD_REQUEST', clientsPassForPeers));
    if (handshake.keys === undefined) return enable();
    if (!isOfServer && host.hasPeerTls !== true)
      return errorResult(asked.id, new KeychainError('BAD_REQUEST', keylessProxy));
    const until = host.clock.monotonic() + waitMsMax;
    const result = await enable();
    const view = viewOf();
    if (result.result?.$case !== 'changeAuth' || view === undefined) return result;
    const running = everyoneIn(view).filter(({ state }) => state !== MemberState.OFFLINE);
    const addresses = [...running, view.witness].flatMap((each) => each?.address ?? []);
    await Promise.all(addresses.map((address) => untilClosed(address, until, host)));
    return result;
  };
}

/** Gives up on a process that does not answer. @param until monotonic milliseconds */
async function untilClosed(
  address: string,
  until: number,
  { network, clock }: Host,
): Promise<void> {
  const leftMs = (): number => Math.floor(until - clock.monotonic());
  const isOpen = (): Promise<boolean> =>
    network.call(address, KeyExchangeService.getPublicKey, {}, { timeoutMs: leftMs() }).then(
      ({ isClosed }) => !isClosed,
      () => false,
    );
  while (leftMs() > 0 && (await isOpen())) await pause(clock, pollMs);
}
