import { keyValueOf } from '../../api/etcd/keys.js';
import { KeychainError } from '../../base/errors.js';
import type { KeychainClient } from '../../client/keychain-client.js';
import { StandbyMode } from '../../gen/keychaindb/v1/auth.js';
import { ignoring, type OwnState, type OwnStore } from './stores.js';

/** Outlasts a failover. */
const slow = { timeoutMs: 20_000 };

/** Our side of a move. It reads keys only at a named revision, which a standby allows. */
export function ownStoreOf(client: KeychainClient): OwnStore {
  const { standby } = client;
  const state = async (): Promise<OwnState> => {
    const { revision, standby: found, isRoot } = await standby.status(slow);
    if (!isRoot)
      throw new KeychainError(
        'NOT_PERMITTED',
        'a move needs the role root in KeychainDB: add --user root',
      );
    return { revision, mode: found?.mode ?? StandbyMode.ACTIVE, term: found?.term ?? 0 };
  };
  // The standby refuses a change that is needless, or that comes after a switch.
  const attempt = async (change: Parameters<typeof standby.change>[0]): Promise<void> => {
    await standby.change(change, slow).catch(ignoring('CONDITION_FAILED'));
  };
  return {
    ...readsOf(client),
    name: 'KeychainDB',
    state,
    newestRevision: async () => (await state()).revision,
    async replay(revisions) {
      const sent = await Promise.allSettled(revisions.map((each) => standby.replay(each, slow)));
      for (const each of sent) if (each.status === 'rejected') throw each.reason;
    },
    grant: (id, ttlSeconds) =>
      attempt({ $case: 'grant', value: { id, ttlSeconds, request: undefined } }),
    revokeIfEmpty: (id) => attempt({ $case: 'revoke', value: { id, request: undefined } }),
    compact: async (revision) => void (await client.compact(revision, slow)),
    reportLag: (value) => attempt({ $case: 'lag', value }),
    async setMode(mode, { term, revision: expectedRevision }) {
      const value = { mode, expectedTerm: term, expectedRevision };
      const { revision } = await standby.change({ $case: 'mode', value }, slow);
      return { mode, term: term + 1, revision };
    },
    bump: async () => (await standby.change({ $case: 'bump', value: {} }, slow)).revision,
  };
}

type Read =
  | 'clusterId'
  | 'compactedRevision'
  | 'keyCount'
  | 'entries'
  | 'keysIn'
  | 'changes'
  | 'leases'
  | 'lease'
  | 'accounts'
  | 'passwordSalts';

function readsOf(client: KeychainClient): Pick<OwnStore, Read> {
  return {
    clusterId: async () => (await client.members(slow)).clusterId,
    async compactedRevision() {
      const { historyFrom } = await client.history(Uint8Array.of(0), { limit: 1, local: true });
      const { standby } = await client.standby.status(slow);
      return historyFrom === standby?.snapshotRevision ? 0 : historyFrom;
    },
    keyCount: async (revision) =>
      (await client.range({ ...slow, revision, limit: 1, keysOnly: true, count: true })).count,
    async *entries(revision) {
      for await (const entry of client.entries({ ...slow, revision }))
        yield keyValueOf(entry.key, entry);
    },
    keysIn: ({ from, to }, revision) =>
      client.entries({ ...slow, from, to, revision, keysOnly: true, limit: 10_000 }),
    async *changes(from, signal) {
      for await (const { changes } of client.watch({ revision: from, signal })) {
        yield changes.map(({ key, revision, deleted, value, lease }) => {
          return {
            key,
            revision,
            object: deleted ? undefined : { value, lease },
            formerLease: undefined,
          };
        });
      }
    },
    leases: async () => new Set((await client.leases.list(slow)).leases.map(({ id }) => id)),
    async lease(id) {
      const { lease } =
        (await client.leases.get(id, slow).catch(ignoring('LEASE_NOT_FOUND'))) ?? {};
      return (
        lease && { ttlSeconds: lease.ttlSeconds, leftSeconds: Math.floor(lease.leftMs / 1_000) }
      );
    },
    async passwordSalts() {
      const { users = [] } = (await client.auth.save(slow)).saved ?? {};
      return new Map(
        users.map(({ name, password, replacedBcrypt }) => {
          const bcrypt = password ? password.salt?.bcrypt : '';
          return [name, { bcrypt: bcrypt ?? replacedBcrypt, isReplaced: bcrypt === undefined }];
        }),
      );
    },
    async accounts() {
      const { enabled, users, roles } = await client.auth.status(slow);
      return {
        isEnabled: enabled,
        roles,
        users: users.map((user) => ({ ...user, password: undefined })),
      };
    },
  };
}
