/**
 * The newest level of records that this program reads in the logs of chains and coordinators. A record that an older
 * program would misread belongs to a higher level, and is written only if the view says that every member knows this level
 * (`View.records`). A level is closed with the release that introduces it; the next addition opens another one.
 *
 * - 0: the records of 0.1.0.
 * - 1: `raise_records` and `note_committed` in the coordinators' log; `txn`, `compacted`, `refused` and the records of
 *   leases and users in the chain's log.
 * - 2: `leases_checkpointed`, `tokens_prolonged` and `TxnRecord.deleted_ranges` in the chain's log; version records in snapshots.
 * - 3: `note_servers` and `set_min_copies` in the coordinators' log, and views with a minimum of copies.
 *   `AuthChanged.standby` and `PasswordSalt.bcrypt` in the chain's log; `SnapshotChunk.sealed`.
 * - 4: `Member.is_new`, `Member.nonce` and `EligibleStores.is_reinstated` in views; a minimum of copies for two servers; every waiting
 *   node follows the committed log. `change_etcd_member` in the coordinators' log, and `View.etcd_members`. The witness, surplus
 *   members and zones (V1 to V4), with their commands.
 */
export const recordLevelKnown = 4;
