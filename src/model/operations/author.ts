import { authorNameMax } from '../../base/author-text.js';
import { Author, ChainRecord, type Envelope } from '../../gen/keychaindb/v1/log.js';
import { isRoot } from '../auth/rights.js';
import type { Users } from '../auth/users.js';

/* Who made a change (A1 to A4 in docs/protocol.md). */

/** An IP address or the name of a host. */
const address = /^[\w.:%[\]-]{1,64}$/;
/** A relay and the server behind it make two. */
const hopsMax = 2;
const hopSeparator = ', ';

/** The log time and the author of a change, as a reader sees them. */
export interface Origin {
  /** Milliseconds since 1970. */
  readonly time: number;
  readonly author: Author | undefined;
}

/** A2: the client, as a peer without the certificate of a proxy has stated it. The peer's own address comes last. */
export function statedBy(peer: string, stated: Author | undefined): Author {
  const earlier = stated?.via?.split(hopSeparator, hopsMax - 1) ?? [];
  return {
    address:
      stated?.address !== undefined && address.test(stated.address) ? stated.address : undefined,
    certificate: stated?.certificate,
    via: [...earlier.filter((hop) => address.test(hop)), peer].join(hopSeparator),
  };
}

/** The author that the head records. A sender can state neither a user nor a reason. */
export function recordedAuthor(sender: Author | undefined, user: string | undefined): Author {
  const { address, certificate, via } = sender ?? {};
  return {
    user: user?.slice(0, authorNameMax),
    address,
    certificate: certificate?.slice(0, authorNameMax),
    via,
  };
}

/** The author of an entry of the chain. The record tells the cluster's own reasons, so that old logs have them too. */
export function authorOf(
  entry: Envelope,
  record = ChainRecord.decode(entry.payload).record,
): Author | undefined {
  const recorded = entry.author && Author.decode(entry.author);
  const reason = reasonOf(record, entry.request === undefined);
  return reason === undefined ? recorded : { ...recorded, reason };
}

function reasonOf(record: ChainRecord['record'], isOwn: boolean): string | undefined {
  if (record?.$case === 'leaseEnded')
    return `lease ${record.value.id} ${record.value.expired ? 'expired' : 'revoked'}`;
  if (!isOwn) return undefined;
  switch (record?.$case) {
    case 'compacted':
      return record.value.isLeap === true ? 'recovery' : 'automatic compaction';
    case 'sessionsExpired':
      return 'idle clients expired';
    case 'leasesCheckpointed':
      return 'lease checkpoint';
    case 'tokensProlonged':
      return 'tokens in use';
    case 'nothing':
      return 'new head or clock step';
    default:
      return undefined;
  }
}

/** A4. @param caller undefined: nobody has logged in */
export function seesAuthors(users: Users, caller: string | undefined): boolean {
  return !users.enabled || (caller !== undefined && isRoot(users, caller));
}
