import { noBytes } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { emptyLedger } from '../../src/chain/ledger/fold.js';
import {
  ChainRecord,
  type EntryId,
  type Envelope,
  type PutRecord,
} from '../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, payloadChecksum } from '../../src/log/block.js';
import type { LogBlock } from '../../src/log/event-log.js';
import { decideChange, recordOf } from '../../src/model/auth/change.js';
import { afterChange, noUsers } from '../../src/model/auth/users.js';
import type { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { addRole, addUser, type Change, grantRole } from '../model/auth/support.js';

/** Random puts and deletes of a few keys, some of which belong to leases, in small blocks. */
export function history(random: SeededRandom, count: number): readonly LogBlock[] {
  const blocks: LogBlock[] = [];
  let previous: EntryId = emptyLedger().last;
  const seqs = [1, 1, 1, 1];
  const leases = new LeaseModel(random);
  const users = new UsersModel(random);
  while (blocks.length < count) {
    const entries: Envelope[] = [];
    for (let i = 0; i <= random.int(3); i += 1) {
      const index = previous.index + entries.length + 1;
      const key = Buffer.from(`key-${random.int(12)}`);
      const value = Buffer.from(`value-${index}`);
      const who = random.int(seqs.length);
      const seq = seqs[who] ?? 1;
      seqs[who] = seq + 1;
      const clientId = new Uint8Array(16).fill(who + 1);
      const answeredBelow = Math.max(1, seq - random.int(4));
      const put = { key, value, createRevision: index, version: 1, replaced: undefined };
      const record = users.change() ?? leases.grantOrEnd() ?? leases.write(put);
      const payload = ChainRecord.encode({ record }).finish();
      entries.push({
        ...{ generation: 1, index, at: 1_000 + index, trace: noBytes, isGroup: false },
        ...{ request: { clientId, seq, answeredBelow }, payload },
        checksum: payloadChecksum(payload),
      });
    }
    const block = encodeBlock({ chainId: 1, previous, entries });
    blocks.push(block);
    previous = block.end;
  }
  return blocks;
}

/** Grants and ends three leases, and knows their keys. */
class LeaseModel {
  readonly #random: SeededRandom;
  readonly #keys = new Map<string, Set<string>>();

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  /** Puts the key, perhaps with a lease, or deletes it. */
  write(put: PutRecord): ChainRecord['record'] {
    const { key } = put;
    const name = Buffer.from(key).toString();
    for (const keys of this.#keys.values()) keys.delete(name);
    if (this.#random.chance(0.3)) {
      return { $case: 'delete', value: { key, existed: true, replaced: undefined } };
    }
    const ids = [...this.#keys.keys()];
    const lease = this.#random.chance(0.5) ? ids[this.#random.int(ids.length + 1)] : undefined;
    if (lease !== undefined) this.#keys.get(lease)?.add(name);
    return { $case: 'put', value: { ...put, lease } };
  }

  grantOrEnd(): ChainRecord['record'] {
    if (this.#random.chance(0.8)) return undefined;
    const id = ['3', '5', '9223372036854775807'][this.#random.int(3)] ?? '';
    const names = this.#keys.get(id);
    const fingerprint = 0;
    if (names === undefined) {
      this.#keys.set(id, new Set());
      return { $case: 'leaseGranted', value: { id, ttlSeconds: 9, fingerprint } };
    }
    if (this.#random.chance(0.5)) {
      const leftMs = this.#random.chance(0.7) ? 1 + this.#random.int(9_000) : undefined;
      return { $case: 'leasesCheckpointed', value: { leases: [{ id, leftMs }] } };
    }
    this.#keys.delete(id);
    const keys = [...names].map((name) => ({
      ...{ key: Buffer.from(name), existed: true, replaced: undefined },
    }));
    return { $case: 'leaseEnded', value: { id, expired: true, keys, fingerprint } };
  }
}

/** Adds, changes and removes a few users and roles. */
class UsersModel {
  readonly #random: SeededRandom;
  #users = noUsers;

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  change(): ChainRecord['record'] {
    if (this.#random.chance(0.8)) return undefined;
    const name = `name-${this.#random.int(3)}`;
    if (this.#random.chance(0.3)) {
      const tokens = [{ id: name, expiresAt: this.#random.int(9_000) }];
      const expired = [`name-${this.#random.int(3)}`];
      return { $case: 'tokensProlonged', value: { tokens, expired } };
    }
    const role = `role-${this.#random.int(2)}`;
    const changes: readonly Change[] = [
      addUser(name),
      addRole(role),
      grantRole(name, role),
      { $case: 'removeUser', value: { name } },
      { $case: 'removeRole', value: { name: role } },
    ];
    const change = changes[this.#random.int(changes.length)];
    const changed = change && decideChange(this.#users, change);
    if (changed === undefined || changed instanceof KeychainError) return undefined;
    const value = recordOf(this.#users, changed, 1);
    this.#users = afterChange(this.#users, value);
    return { $case: 'authChanged', value };
  }
}
