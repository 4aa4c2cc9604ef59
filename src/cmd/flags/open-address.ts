import { isIP } from 'node:net';
import { addressOf } from '../../base/address.js';
import { KeychainError } from '../../base/errors.js';
import type { Logger } from '../../telemetry/log.js';
import { type TlsFiles, type TlsFlags, tlsFilesOf } from './tls-flags.js';

type Addresses = Readonly<Record<string, string | undefined>>;

/**
 * Without TLS every program that reaches an address may do everything, so only this machine should reach it. Warns of any other
 * address, or throws BAD_REQUEST if `refuses` is set: only a new server is refused, since the other commands always started.
 * @param addresses for clients and for processes, by their flags
 */
export function checkOpenAddress(
  addresses: Readonly<Record<keyof TlsFiles, Addresses>>,
  flags: TlsFlags,
  { refuses = false, log }: { readonly refuses?: boolean; readonly log: Logger },
): void {
  if (flags.insecure === true) return;
  const files = tlsFilesOf(flags);
  const open = [
    ...(files.clients === undefined ? Object.entries(addresses.clients) : []),
    ...(files.processes === undefined ? Object.entries(addresses.processes) : []),
  ];
  for (const [flag, address] of open) {
    if (address === undefined || isLoopback(addressOf(address).host)) continue;
    const what = `everybody who reaches ${address} (${flag}) may read, change and delete all data`;
    const remedy = 'use TLS (docs/security.md), listen on 127.0.0.1, or accept it with --insecure';
    if (refuses) throw new KeychainError('BAD_REQUEST', `${what}: ${remedy}`, { flag });
    log.warn({ flag, address }, `INSECURE: ${what}: ${remedy}`);
  }
}

function isLoopback(host: string): boolean {
  if (isIP(host) === 0) return /^(.+\.)?localhost$/i.test(host);
  return /^127\./.test(host) || host === '::1' || /^::ffff:127\./i.test(host);
}
