import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { addressOf, isWildcard, socketFileOf } from '../../base/address.js';
import { type Clock, pause } from '../../base/clock.js';
import { RareNotice } from '../../base/rare-notice.js';

/** Milliseconds between two checks. */
const checkMs = 500;
/** Errors that pass: at boot the network, or the name service, may come up after this process. */
const passing: ReadonlySet<unknown> = new Set(['EADDRNOTAVAIL', 'ENOTFOUND', 'EAI_AGAIN']);

export interface AddressWait {
  /** host:port to listen on, and the flag that names it. */
  readonly address: string;
  readonly flag: string;
  readonly clock: Clock;
  warn(text: string): void;
  /** Rejects unless this machine has the host. */
  readonly check?: (host: string) => Promise<void>;
}

/** Resolves when this machine has the address. Any other trouble is left to the listener, which reports it. */
export async function untilOwnAddress(wait: AddressWait): Promise<void> {
  const { address, flag, clock, warn, check = checkHost } = wait;
  if (isWildcard(address) || socketFileOf(address) !== undefined) return;
  const { host } = addressOf(address);
  const notice = new RareNotice(warn);
  for (;;) {
    const code = await check(host).then(
      () => undefined,
      (error: NodeJS.ErrnoException) => error.code,
    );
    if (!passing.has(code)) return;
    const why = code === 'EADDRNOTAVAIL' ? 'is no address of this machine' : 'does not resolve';
    notice.say(
      `waiting to listen on ${address}: ${host} ${why} yet. If it never will, correct ${flag}`,
      clock.monotonic(),
    );
    await pause(clock, checkMs);
  }
}

/** A name needs only one address of this machine: `localhost` may name one of IPv6 where there is no IPv6. */
async function checkHost(host: string): Promise<void> {
  const binds = (await lookup(host, { all: true })).map(async ({ address, family }) => {
    // A datagram socket binds the address, and accepts no connection meanwhile.
    const socket = createSocket(family === 6 ? 'udp6' : 'udp4');
    const bound = once(socket.bind({ address, port: 0, exclusive: true }), 'listening');
    await bound.finally(() => socket.close());
  });
  await Promise.any(binds).catch(({ errors }: AggregateError) => Promise.reject(errors[0]));
}
