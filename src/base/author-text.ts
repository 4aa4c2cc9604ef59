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

/** Characters of a name that are recorded. */
export const authorNameMax = 128;

/** The shortest name by which `isBy` selects this author; undefined: the cluster itself has made the change. */
export function authorName({ user, certificate, address }: ShownAuthor = {}): string | undefined {
  return user ?? certificate ?? address;
}

/**
 * Does `--by` select this author? It takes a name, an address, or both as the tools print them. A certificate names the author only if no
 * user does. A server on the way is no author.
 */
export function isBy(author: ShownAuthor | undefined, name: string): boolean {
  if (author === undefined) return false;
  const { certificate, user = certificate, address } = author;
  if (user === name.slice(0, authorNameMax) || address === name) return true;
  return name.includes(' ') && [authorText(author), authorText({ user, address })].includes(name);
}
