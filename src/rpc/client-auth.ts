import type { View } from '../gen/keychaindb/v1/coordinator.js';

/*
 * What the certificate of a client means.
 *
 * | flags besides --trusted-ca-file | a certificate is needed | its common name names a user |
 * |-|-|-|
 * | --client-cert-auth              | yes | yes |
 * | --client-cert-optional          | no  | yes |
 * | neither                         | yes | no  |
 *
 * The last row is etcd's. Before 0.4.0 it meant the second row. A cluster that such a release founded keeps that meaning, so that an
 * upgrade locks nobody out. The view says which kind of cluster it is (`View.strictFlags`).
 */

/** The rows of the table. An address without a CA asks for no certificate, and counts as `optional`. */
export type ClientAuth = 'required' | 'optional' | 'unset';

/** `View.strictFlags`; undefined until the process has a view. */
export type StrictFlags = boolean | undefined;

export function strictFlagsOf(view: View | undefined): StrictFlags {
  return view?.clusterId.byteLength ? view.strictFlags === true : undefined;
}

/** Undefined: it depends on a view that the process lacks. */
export function needsCertificate(auth: ClientAuth, isStrict: StrictFlags): boolean | undefined {
  return auth === 'unset' ? isStrict : auth === 'required';
}

export function certificateNamesUser(auth: ClientAuth, isStrict: StrictFlags): boolean {
  return auth !== 'unset' || isStrict === false;
}

/** The warning for `unset` in a cluster without strict flags. */
export function lenientWarning(id: string): string {
  return `${id} admits clients without a certificate despite --trusted-ca-file, because a release before 0.4.0 founded this cluster`;
}

export const lenientRemedies = [
  'to refuse them, restart it with --client-cert-auth',
  'to admit them on purpose, restart it with --client-cert-optional',
] as const;
