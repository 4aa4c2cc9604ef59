/** The parts that the holder of a certificate may play. A `server` is a coordinator, a node and a proxy. */
export const certifiedRoles = ['server', 'coordinator', 'node', 'proxy', 'operator'] as const;

export type CertifiedRole = (typeof certifiedRoles)[number];

/** A name that a certificate gives its holder, as a URI among the alternative names: `keychaindb://node/n1`. */
export interface CertifiedName {
  readonly role: CertifiedRole;
  readonly id: string;
}

const ours = /^keychaindb:\/\/([a-z]+)\/([^/?#]+)$/;
/** One alternative name, as Node writes them: a value that may be misread stands in quotes. */
const alternative = /([A-Za-z ]+):("(?:[^"\\]|\\.)*"|[^,"]*)(?:, |$)/y;

export function uriOf({ role, id }: CertifiedName): string {
  return `keychaindb://${role}/${id}`;
}

/** Undefined if the URI is no name of ours. */
export function readUri(uri: string): CertifiedName | undefined {
  const [, role, id = ''] = ours.exec(uri) ?? [];
  const known = certifiedRoles.find((each) => each === role);
  return known && { role: known, id };
}

/** @param alternatives the alternative names of a certificate, as Node's `subjectaltname` lists them */
export function certifiedNames(alternatives: string): readonly CertifiedName[] {
  const names: CertifiedName[] = [];
  alternative.lastIndex = 0;
  for (;;) {
    const match = alternative.lastIndex < alternatives.length && alternative.exec(alternatives);
    if (!match) return names;
    const [, kind, value = ''] = match;
    const name = kind === 'URI' ? readUri(value) : undefined;
    if (name !== undefined) names.push(name);
  }
}
