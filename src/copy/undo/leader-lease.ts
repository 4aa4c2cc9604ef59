import { keyText, textIn } from '../../base/key-text.js';
import { bytesAt, type Field, messageIn } from '../../base/kubernetes-object.js';

/* The Lease by which Kubernetes' controller managers elect their leader, as the API server stores it: in Protobuf, or in JSON. */

/** Follows the API servers' --etcd-prefix. */
export const leasePath = '/leases/kube-system/kube-controller-manager';

export function isLeaderLease(key: Uint8Array): boolean {
  return (
    key.at(-1) === leasePath.charCodeAt(leasePath.length - 1) && keyText(key).endsWith(leasePath)
  );
}

export interface LeaderLease {
  /** '': nobody leads. */
  readonly holder: string;
  readonly durationMs: number;
  /** The stored value with this holder and `renewTime`. All other fields stay as they are. */
  renewedBy(holder: string, wallMs: number): Uint8Array;
}

/** The default of the controller manager's --leader-elect-lease-duration. */
export const durationMsDefault = 15_000;

/** Undefined: the value is encrypted, stored as YAML or CBOR, or no Lease. */
export function leaderLeaseIn(value: Uint8Array): LeaderLease | undefined {
  return magic.every((byte, at) => value[at] === byte) ? inProtobuf(value) : inJson(value);
}

const utf8 = new TextEncoder();
const magic = utf8.encode('k8s\0');

function durationMsOf(seconds: unknown): number {
  return Number(seconds) > 0 ? 1_000 * Number(seconds) : durationMsDefault;
}

function inJson(value: Uint8Array): LeaderLease | undefined {
  try {
    const lease = JSON.parse(textIn(value) ?? '');
    if (lease.kind !== 'Lease') return undefined;
    return {
      holder: lease.spec.holderIdentity ?? '',
      durationMs: durationMsOf(lease.spec.leaseDurationSeconds),
      renewedBy(holderIdentity: string, wallMs: number): Uint8Array {
        // Kubernetes parses this time only with six decimals.
        const renewTime = new Date(wallMs).toJSON().replace('Z', '000Z');
        const spec = { ...lease.spec, holderIdentity, renewTime };
        return utf8.encode(`${JSON.stringify({ ...lease, spec })}\n`);
      },
    };
  } catch {
    return undefined;
  }
}

/** The numbers of fields, from `generated.proto` in k8s.io/apimachinery and k8s.io/api. */
const field = { type: 1, kind: 2, content: 2, spec: 2, holder: 1, duration: 2, renewTime: 4 };

function inProtobuf(value: Uint8Array): LeaderLease | undefined {
  const envelope = messageIn(value.subarray(magic.length));
  const content = messageIn(bytesAt(envelope, field.content));
  const spec = messageIn(bytesAt(content, field.spec));
  const kind = textIn(bytesAt(messageIn(bytesAt(envelope, field.type)), field.kind));
  if (kind !== 'Lease' || !(envelope.isWhole && content.isWhole && spec.isWhole)) return undefined;
  return {
    holder: keyText(bytesAt(spec, field.holder)),
    durationMs: durationMsOf(spec.fields.find(({ number }) => number === field.duration)?.value),
    renewedBy(holder: string, wallMs: number): Uint8Array {
      const time = encoded([
        { number: 1, value: BigInt(Math.floor(wallMs / 1_000)) },
        { number: 2, value: BigInt(Math.floor(wallMs % 1_000) * 1_000_000) },
      ]);
      const held = replaced(spec.fields, field.holder, utf8.encode(holder));
      const renewed = encoded(replaced(held, field.renewTime, time));
      const lease = encoded(replaced(content.fields, field.spec, renewed));
      return Uint8Array.from([
        ...magic,
        ...encoded(replaced(envelope.fields, field.content, lease)),
      ]);
    },
  };
}

function replaced(fields: readonly Field[], number: number, value: Uint8Array): readonly Field[] {
  const others = fields.filter((each) => each.number !== number);
  return [...others, { number, value }].sort((a, b) => a.number - b.number);
}

function encoded(fields: readonly Field[]): Uint8Array {
  const bytes = fields.flatMap(({ number, value }) =>
    typeof value === 'bigint'
      ? [...varint(8 * number), ...varint(value)]
      : [...varint(8 * number + 2), ...varint(value.length), ...value],
  );
  return Uint8Array.from(bytes);
}

function varint(value: number | bigint): readonly number[] {
  const bits = BigInt.asUintN(64, BigInt(value));
  return bits < 0x80n ? [Number(bits)] : [Number(bits & 0x7fn) | 0x80, ...varint(bits >> 7n)];
}
