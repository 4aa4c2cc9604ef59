/** Limits on what clients send. Configurable by flags of the same name (docs/limits.md). */
export const keyBytesMaxDefault = 4 << 10;
/** The longest that a flag may allow. */
export const keyBytesCeiling = 64 << 10;
/** 1.5 MiB, the largest request of etcd. */
export const valueBytesMaxDefault = 3 << 19;
/** The largest that a flag may allow: etcd's manual advises no more. */
export const valueBytesCeiling = 10 << 20;
/** Operations in a branch, and comparisons, without --max-txn-ops. */
export const txnOperationsMax = 128;
/** Comparisons and operations of a transaction with all transactions in it. */
export const txnPartsMax = 4_096;
/** Letters of the id of a node, a coordinator, a proxy. Any host name fits. */
export const idBytesMax = 253;
/** The largest number in a uint32 field of a message. */
export const uint32Max = 0xffff_ffff;
/** gRPC message limit: a change of the largest value with its previous value fits, and so does a batch that is cut at 2 MiB. */
export const messageBytesMax = 24 << 20;
/** Milliseconds: the deadline if the caller names none, and the longest that is allowed. */
export const deadlineMsDefault = 5_000;
export const deadlineMsMax = 60_000;
/** Operations on one stream of a client that wait for their answer. A proxy refuses further ones; our client holds them back. */
export const streamOperationsMax = 4_096;

/** Leases, and bytes of the keys of one lease: the entry that ends it names them all. */
export const leasesMax = 200_000;
export const leaseKeyBytesMax = 4 << 20;

/** Every view carries the zone of each member. */
const zoneLengthMax = 63;
export const zoneNames = `1 to ${zoneLengthMax} printable ASCII characters without spaces are wanted`;

export function isZoneName(text: string): boolean {
  return text.length <= zoneLengthMax && /^[!-~]*$/.test(text);
}
