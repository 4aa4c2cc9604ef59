/** The fields of `Author` in log.proto, which its JSON has too. */
export interface ShownAuthor {
  readonly user?: string | undefined;
  readonly address?: string | undefined;
  readonly certificate?: string | undefined;
  readonly via?: string | undefined;
  readonly reason?: string | undefined;
}

/** Such as "bob at 10.0.0.22" or "lease 7 expired"; '-' if nothing is known. The caller escapes control characters. */
export function authorText({ user, address, certificate, via, reason }: ShownAuthor = {}): string {
  const name = user ?? certificate;
  const words = [
    name,
    address && (name === undefined ? address : `at ${address}`),
    certificate !== undefined && certificate !== name && `with certificate ${certificate}`,
    via !== address && via && `via ${via}`,
  ];
  const client = words.filter(Boolean).join(' ');
  return [reason, client].filter(Boolean).join(' by ') || '-';
}
