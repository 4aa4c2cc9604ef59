import { createHash } from 'node:crypto';
import { noUsers, toState } from '../../auth/users.js';
import { fromMapKey } from '../../base/bytes.js';
import { encoded } from '../../base/message-writer.js';
import type { KeyValue } from '../../data/key-value.js';
import { AuthState } from '../../gen/keychaindb/v1/auth.js';
import type { Ledger } from '../ledger/ledger.js';

/** SHA-256 of one object: 32 characters, a byte each. */
export type ObjectDigest = string;

export function objectDigest(
  key: Uint8Array,
  found: Pick<KeyValue, 'value' | 'createRevision' | 'modRevision' | 'version' | 'lease'>,
): ObjectDigest {
  const { createRevision, modRevision, version, value, lease } = found;
  const ofLease = lease === undefined ? '' : `${lease} `;
  return createHash('sha256')
    .update(`o ${key.byteLength} ${value.byteLength} ${createRevision} ${modRevision} ${version} `)
    .update(ofLease)
    .update(key)
    .update(value)
    .digest('binary');
}

/** The part of a ledger that is hashed. */
export type HashedLedger = Pick<
  Ledger,
  'watermark' | 'sessions' | 'leases' | 'committedUsers' | 'tokens'
>;

const lanes = 8;

/**
 * The hash of a node's replayable state: committed objects, watermark, leases, the sessions' outcomes. Equal at two
 * nodes with the same watermark, and at the replay of their log. Objects are summed by their digests, so
 * that their order doesn't matter and a change costs one digest, not all (a multiset hash by addition:
 * Clarke et al. 2003, §5; it detects faults, but does not withstand an attacker).
 */
export class StateHash {
  readonly #sum = new Uint32Array(lanes);

  add(digest: ObjectDigest): void {
    for (let lane = 0; lane < lanes; lane += 1) {
      this.#sum[lane] = (this.#sum[lane] ?? 0) + wordOf(digest, lane);
    }
  }

  remove(digest: ObjectDigest): void {
    for (let lane = 0; lane < lanes; lane += 1) {
      this.#sum[lane] = (this.#sum[lane] ?? 0) - wordOf(digest, lane);
    }
  }

  /** Adds all objects of another hash. */
  addAll(other: StateHash): void {
    this.#sum.forEach((word, lane) => {
      this.#sum[lane] = word + (other.#sum[lane] ?? 0);
    });
  }

  /** Hex, of the objects that were added and the ledger's watermark, leases, sessions, users and tokens. */
  with({ watermark, sessions, leases, committedUsers, tokens }: HashedLedger): string {
    const hash = createHash('sha256');
    for (const word of this.#sum) hash.update(`${word} `);
    hash.update(`w ${watermark.generation} ${watermark.index} `);
    for (const id of [...leases.granted.keys()].sort()) {
      const { ttlSeconds = 0, checkpointMs, keys = [] } = leases.granted.get(id) ?? {};
      hash.update(`r ${id} ${ttlSeconds} `);
      if (checkpointMs !== undefined) hash.update(`checkpoint ${checkpointMs} `);
      for (const name of [...keys].sort()) {
        hash.update(`${name.length} `).update(fromMapKey(name));
        hash.update(` ${leases.attached.get(name)?.revision} `);
      }
    }
    for (const client of [...sessions.keys()].sort()) {
      const session = sessions.get(client);
      if (session === undefined || session.lastAt === 0) continue;
      hash.update('s ').update(fromMapKey(client)).update(` ${session.answeredBelow} `);
      for (const seq of [...session.outcomes.keys()].sort((a, b) => a - b)) {
        const outcome = session.outcomes.get(seq);
        if (seq < session.answeredBelow || outcome === undefined) continue;
        hash.update(`${seq} ${outcome.generation} ${outcome.revision} ${outcome.existed} `);
        if (outcome.succeeded !== undefined) hash.update(`${outcome.succeeded} `);
        if (outcome.refused === true) hash.update('refused ');
        if (outcome.lease !== undefined) hash.update(`lease ${outcome.lease} `);
      }
    }
    // A program that knows no users makes the same hash while there are none.
    if (committedUsers !== noUsers) {
      hash.update('p ').update(encoded(AuthState, toState(committedUsers)));
    }
    for (const id of [...tokens.keys()].sort()) hash.update(`q ${id} ${tokens.get(id)} `);
    return hash.digest('hex');
  }
}

function wordOf(digest: ObjectDigest, lane: number): number {
  const at = lane * 4;
  return (
    digest.charCodeAt(at) |
    (digest.charCodeAt(at + 1) << 8) |
    (digest.charCodeAt(at + 2) << 16) |
    (digest.charCodeAt(at + 3) << 24)
  );
}
