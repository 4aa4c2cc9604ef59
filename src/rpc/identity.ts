/** The parts that the holder of a certificate may play. A `server` is a coordinator, a node and a proxy. */
export const certifiedRoles = ['server', 'coordinator', 'node', 'proxy', 'operator'] as const;

export type CertifiedRole = (typeof certifiedRoles)[number];

/** A name that a certificate gives its holder, as a URI among the alternative names: `keychaindb://node/n1`. */
export interface CertifiedName {
  readonly role: CertifiedRole;
  readonly id: string;
}

/** The name of a certificate that all servers share (--peer-cert-allowed-cn). No URI gives this name. */
export const anyServer: CertifiedName = { role: 'server', id: '*' };

const ours = /^keychaindb:\/\/([a-z]+)\/([^/?#]+)$/;
/** One alternative name, as Node writes them: a value that may be misread stands in quotes. */
const alternative = /([A-Za-z ]+):("(?:[^"\\]|\\.)*"|[^,"]*)(?:, |$)/y;

export function uriOf({ role, id }: CertifiedName): string {
  return `keychaindb://${role}/${id}`;
}

/** Undefined if the URI is no name of ours. */
function readUri(uri: string): CertifiedName | undefined {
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

/** The holder of a certificate. */
export interface Identity {
  readonly commonName: string | undefined;
  /** Names that let it act as a process of the cluster, or as an operator. A client has none. */
  readonly names: readonly CertifiedName[];
}

/** The other end of a connection. */
export interface Peer {
  /** host:port. */
  readonly address: string;
  readonly hasTls: boolean;
  /** Undefined: it has sent no certificate, or none that is valid here. */
  readonly identity?: Identity | undefined;
  /** Why its certificate is not accepted, if it has sent one. */
  readonly untrusted?: string | undefined;
}

/** May the holder act in this role? @param id of the process that the holder claims to be; undefined: it names none */
export function mayActAs({ names }: Identity, role: CertifiedRole, id?: string): boolean {
  return names.some((name) => {
    if (name === anyServer) return role !== 'operator';
    if (name.role === role) return id === undefined || name.id === id;
    if (name.role !== 'server' || role === 'operator') return false;
    return (
      id === undefined || name.id === id || (role === 'coordinator' && isReplacement(name, id))
    );
  });
}

/** The member id of a server that has joined is its name, a dash and a number. */
function isReplacement({ id }: CertifiedName, coordinator: string): boolean {
  return coordinator.startsWith(`${id}-`) && /^\d+$/.test(coordinator.slice(id.length + 1));
}
