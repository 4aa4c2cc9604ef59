import { X509Certificate } from 'node:crypto';
import type { PeerCertificate } from 'node:tls';
import type { Handshake } from '../../rpc/handshake.js';
import { anyServer } from '../../rpc/identity.js';
import type { Certificates } from './certificates.js';
import type { UnnamedRule } from './peer.js';

/**
 * Who a peer is if the certificates have no URI. The common name says it, or the CA alone, as in etcd. The second rule can't tell peers
 * from clients: Kubespray gives its workers certificates that are valid for the members' addresses, too. So it must end before users
 * are on, and it can end only while no other process depends on it.
 */
export class UnnamedPeers implements UnnamedRule {
  ignoresNames: boolean;
  /** A process may have got in by the CA alone, or is going to. */
  isCaInUse: boolean;
  readonly isOwn: (certificate: PeerCertificate) => boolean;
  readonly #handshake: Pick<Handshake, 'cluster' | 'peers'>;

  constructor(
    handshake: Pick<Handshake, 'cluster' | 'peers'>,
    own: Pick<Certificates, 'contents'>,
    { ignoresNames, isAlone }: Readonly<Record<'ignoresNames' | 'isAlone', boolean>>,
  ) {
    this.#handshake = handshake;
    this.ignoresNames = ignoresNames;
    this.isCaInUse = ignoresNames && !isAlone;
    this.isOwn = ({ raw }) =>
      ignoresNames && new X509Certificate(own.contents.cert ?? '').raw.equals(raw);
  }

  readonly addressesOf = (id: string): readonly string[] | undefined => {
    if (id === anyServer.id && !this.ignoresNames) return [];
    this.isCaInUse ||= this.ignoresNames;
    const { cluster, peers } = this.#handshake;
    // An empty server must hear the members of its former cluster, which its list may lack. It has nothing that they could take.
    return cluster.hex === '' ? undefined : peers.addressesOf(id);
  };
}
