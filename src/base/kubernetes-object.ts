import { keyText, textIn } from './key-text.js';

/*
 * Makes a value that Kubernetes has stored readable. The value is `k8s\0` and a Protobuf message with the object's type and content. Every
 * kind has the same metadata in field 1, so those fields get their names. The other fields are shown by number, which needs no schema for
 * each kind and release. The console runs this code, too.
 */

/** One field of an object, or one line of a field's text. */
export interface ObjectLine {
  /** The names of the enclosing fields, and the field's own. */
  readonly path: readonly string[];
  /** Undefined: the field's parts follow. */
  readonly text?: string;
  /** This is one of several lines of a text, below the field's name. */
  readonly isPart?: boolean;
  /** What `text` conceals or cuts off. It serves to see whether two versions differ, and is never shown. */
  readonly concealed?: Uint8Array;
}

export interface KubernetesObject {
  /** Such as `Deployment shop/web`. */
  readonly title: string;
  readonly isSecret: boolean;
  readonly isEncrypted: boolean;
  readonly lines: readonly ObjectLine[];
}

export const objectLimits = {
  /** Of a larger object, only the type is read. Kubernetes itself stores at most 1.5 MiB by default. */
  bytes: 4 << 20,
  depth: 24,
  lines: 10_000,
  /** Of a field that is neither text nor a message. */
  hexBytes: 64,
  nameBytes: 320,
} as const;

/** Undefined: Kubernetes has not stored this value, or has stored it as text that conceals nothing. It never throws. */
export function kubernetesObject(
  value: Uint8Array,
  showsSecrets = false,
): KubernetesObject | undefined {
  if (value[0] !== 0x6b && value[0] !== 0x7b && value[0] !== 0x61) return undefined;
  const start = String.fromCharCode(...value.subarray(0, 128));
  if (start.startsWith('k8s\0')) return fromProtobuf(value.subarray(4), showsSecrets);
  if (start.startsWith('{"kind":"Secret","apiVersion":"v1",'))
    return secretFromJson(value, showsSecrets);
  if (start.startsWith('apiVersion: v1\n')) return secretFromYaml(value, showsSecrets);
  const [, provider, name] = /^k8s:enc:(\w+):v\d+:([!-9;-~]*):/.exec(start) ?? [];
  if (provider === undefined) return undefined;
  const title = `encrypted by Kubernetes with ${provider}:${name}`;
  const lines = [{ path: ['content'], text: `(${title})`, concealed: value }];
  return { title, isSecret: false, isEncrypted: true, lines };
}

/** True: `kubernetesObject` conceals parts of this value. */
export function holdsSecret(value: Uint8Array | undefined): boolean {
  return value !== undefined && kubernetesObject(value)?.isSecret === true;
}

/** The lines, indented like YAML. */
export function treeOf(lines: readonly ObjectLine[]): string[] {
  return lines.map(({ path, text, isPart }) =>
    isPart
      ? `${'  '.repeat(path.length)}${text}`
      : `${'  '.repeat(path.length - 1)}${path.at(-1)}:${text ? ` ${text}` : ''}`,
  );
}

/** Each line with its whole path, for a diff that shows no context. */
export function pathsOf(lines: readonly ObjectLine[]): string[] {
  return lines.flatMap(({ path, text }) =>
    text === undefined ? [] : `${path.join('.')}: ${text}`,
  );
}

/** The lines of two versions, for a diff. Undefined for a side that is absent, or no object of Kubernetes. */
export function comparedObjects(
  values: readonly [before: Uint8Array | undefined, after: Uint8Array | undefined],
  showsSecrets: boolean,
): readonly (readonly ObjectLine[] | undefined)[] {
  const [before, after] = values.map(
    (value) => value && kubernetesObject(value, showsSecrets)?.lines,
  );
  return [before, after && comparedWith(after, before ?? [])];
}

/** A concealed field says if it differs from the other version's: a hash would let readers guess a password. */
function comparedWith(
  lines: readonly ObjectLine[],
  others: readonly ObjectLine[],
): readonly ObjectLine[] {
  const known = new Map(others.map(({ path, concealed }) => [path.join('\n'), concealed]));
  return lines.map((line) => {
    const { path, text, concealed } = line;
    const other = concealed && known.get(path.join('\n'));
    if (
      !other ||
      (other.length === concealed.length && other.every((byte, at) => byte === concealed[at]))
    )
      return line;
    return { ...line, text: `${text?.slice(0, -1)}, changed)` };
  });
}

/** What decides when an object of Kubernetes may be written. */
export interface ObjectIdentity {
  readonly kind: string;
  readonly uid: string;
  /** The objects without which a controller deletes this one. */
  readonly owners: readonly { readonly uid: string; readonly name: string }[];
  /** It has a `deletionTimestamp`. */
  readonly isTerminating: boolean;
}

/** The token controller deletes a token's Secret whose ServiceAccount is missing, as if that were its owner. */
const accountAnnotation = 'kubernetes.io/service-account.';

/** 'unreadable': it is encrypted, or stored as YAML or CBOR. Undefined: the value is no object of Kubernetes. It never throws. */
export function identityOf(value: Uint8Array): ObjectIdentity | 'unreadable' | undefined {
  const start = String.fromCharCode(...value.subarray(0, 16));
  if (/^(k8s:enc:|\xd9\xd9\xf7)/.test(start)) return 'unreadable';
  // A manifest that no API server has stored has no uid.
  if (start.startsWith('apiVersion: '))
    return textIn(value)?.includes('\n  uid: ') ? 'unreadable' : undefined;
  const found = start.startsWith('k8s\0')
    ? headInProtobuf(value.subarray(4))
    : /^\{"(kind|apiVersion)":/.test(start) && headInJson(value);
  if (!found) return undefined;
  const { uid, ownerReferences, annotations, deletionTimestamp } = Object(found.metadata);
  const account = {
    uid: annotations?.[`${accountAnnotation}uid`],
    name: annotations?.[`${accountAnnotation}name`],
  };
  const owners = [...(Array.isArray(ownerReferences) ? ownerReferences : []), account].filter(
    (owner) => typeof owner?.uid === 'string' && typeof owner.name === 'string',
  );
  return {
    kind: typeof found.kind === 'string' ? found.kind : '',
    uid: typeof uid === 'string' ? uid : '',
    owners: owners.map(({ uid, name }) => ({ uid, name })),
    isTerminating: Boolean(deletionTimestamp),
  };
}

interface Head {
  readonly kind?: unknown;
  readonly metadata?: unknown;
}

function headInJson(value: Uint8Array): Head | undefined {
  try {
    return JSON.parse(textIn(value) ?? '');
  } catch {
    return undefined;
  }
}

/** The fields of `metadata` that `identityOf` reads, as JSON has them. */
function headInProtobuf(bytes: Uint8Array): Head {
  const envelope = messageIn(bytes);
  const meta = messageIn(bytesAt(messageIn(bytesAt(envelope, 2)), 1));
  const textAt = (message: Message, number: number): string => nameText(bytesAt(message, number));
  const listAt = (wanted: number): readonly Message[] =>
    meta.fields.flatMap(({ number, value }) =>
      number === wanted && typeof value === 'object' ? messageIn(value) : [],
    );
  return {
    kind: textAt(messageIn(bytesAt(envelope, 1)), 2),
    metadata: {
      uid: textAt(meta, 5),
      deletionTimestamp: bytesAt(meta, 9).length > 0,
      annotations: Object.fromEntries(listAt(12).map((it) => [textAt(it, 1), textAt(it, 2)])),
      ownerReferences: listAt(13).map((it) => ({ name: textAt(it, 3), uid: textAt(it, 4) })),
    },
  };
}

/** A number, or the bytes of a text or a message. */
export interface Field {
  readonly number: number;
  readonly value: bigint | Uint8Array;
}

export interface Message {
  readonly fields: readonly Field[];
  /** False: the fields end early, at bytes that are no Protobuf. */
  readonly isWhole: boolean;
}

export function messageIn(bytes: Uint8Array): Message {
  const fields: Field[] = [];
  let at = 0;
  const varint = (): bigint | undefined => {
    let value = 0n;
    for (let shift = 0n; shift < 70n && at < bytes.length; shift += 7n) {
      const byte = bytes[at++] ?? 0;
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return BigInt.asIntN(64, value);
    }
    return undefined;
  };
  // A message with more fields fills all lines. One more field shows that it was cut.
  while (at < bytes.length && fields.length <= objectLimits.lines) {
    const tag = Number(varint() ?? 0);
    // Kubernetes uses only numbers (wire type 0) and bytes (2).
    const value = tag >= 8 && tag < 2 ** 32 && (tag & 5) === 0 ? varint() : undefined;
    if (value === undefined) return { fields, isWhole: false };
    if ((tag & 2) === 0) fields.push({ number: tag >>> 3, value });
    else if (value < 0 || value > bytes.length - at) return { fields, isWhole: false };
    else {
      fields.push({ number: tag >>> 3, value: bytes.subarray(at, at + Number(value)) });
      at += Number(value);
    }
  }
  return { fields, isWhole: true };
}

const noBytes = new Uint8Array(0);

export function bytesAt({ fields }: Message, wanted: number): Uint8Array {
  const value = fields.find(({ number }) => number === wanted)?.value;
  return typeof value === 'object' ? value : noBytes;
}

function nameText(name: Uint8Array): string {
  return keyText(name.subarray(0, objectLimits.nameBytes));
}

/** The known fields of a message, by number. `secret` marks what is concealed. */
interface Schema {
  readonly [number: number]: readonly [
    name: string,
    type?: 'time' | 'bool' | 'map' | 'secret map' | Schema,
  ];
}

const owner: Schema = {
  1: ['kind'],
  3: ['name'],
  4: ['uid'],
  5: ['apiVersion'],
  6: ['controller', 'bool'],
  7: ['blockOwnerDeletion', 'bool'],
};
const manager: Schema = {
  1: ['manager'],
  2: ['operation'],
  3: ['apiVersion'],
  4: ['time', 'time'],
  6: ['fieldsType'],
  7: ['fieldsV1'],
  8: ['subresource'],
};
const managedFields = 17;
const metadata: Schema = {
  1: ['name'],
  2: ['generateName'],
  3: ['namespace'],
  4: ['selfLink'],
  5: ['uid'],
  6: ['resourceVersion'],
  7: ['generation'],
  8: ['creationTimestamp', 'time'],
  9: ['deletionTimestamp', 'time'],
  10: ['deletionGracePeriodSeconds'],
  11: ['labels', 'map'],
  12: ['annotations', 'map'],
  13: ['ownerReferences', owner],
  14: ['finalizers'],
  [managedFields]: ['metadata.managedFields', manager],
};
/** `kubectl apply` copies the values of a Secret into an annotation, and other tools into others. */
const secretMetadata: Schema = { ...metadata, 12: ['annotations', 'secret map'] };
const secret: Schema = {
  2: ['data', 'secret map'],
  3: ['type'],
  4: ['stringData', 'secret map'],
  5: ['immutable', 'bool'],
};
const configMap: Schema = {
  2: ['data', 'map'],
  3: ['binaryData', 'map'],
  4: ['immutable', 'bool'],
};

function fromProtobuf(bytes: Uint8Array, showsSecrets: boolean): KubernetesObject | undefined {
  const envelope = messageIn(bytes);
  const type = messageIn(bytesAt(envelope, 1));
  const [apiVersion, kind] = [nameText(bytesAt(type, 1)), nameText(bytesAt(type, 2))];
  if (kind === '') return undefined;
  const isSecret = kind === 'Secret';
  const isTooLarge = bytes.length > objectLimits.bytes;
  const content = messageIn(isTooLarge ? noBytes : bytesAt(envelope, 2));
  const meta = messageIn(bytesAt(content, 1));
  const out = new Lines(bytes, isSecret && !showsSecrets);
  out.add({ path: ['apiVersion'], text: apiVersion });
  out.add({ path: ['kind'], text: kind });
  const isManaged = ({ number }: Field): boolean => number === managedFields;
  if (meta.fields.length > 0) out.add({ path: ['metadata'] });
  out.fields(
    ['metadata'],
    meta.fields.filter((field) => !isManaged(field)),
    isSecret ? secretMetadata : metadata,
  );
  const schema = isSecret ? secret : kind === 'ConfigMap' && apiVersion === 'v1' ? configMap : {};
  out.fields(
    [],
    content.fields.filter(({ number }) => number !== 1),
    schema,
  );
  // They change with every write, and would push the real changes out of a short diff.
  out.fields([], meta.fields.filter(isManaged), metadata);
  if (isTooLarge)
    out.add({
      path: ['…'],
      text: `(not read: over ${objectLimits.bytes >> 20} MiB)`,
      concealed: bytes,
    });
  if (!(envelope.isWhole && content.isWhole && meta.isWhole))
    out.add({ path: ['…'], text: '(the rest is damaged)', concealed: bytes });
  const title = titleOf(kind, nameText(bytesAt(meta, 3)), nameText(bytesAt(meta, 1)));
  return { title, isSecret, isEncrypted: false, lines: out.lines };
}

function titleOf(kind: string, namespace: string, name: string): string {
  return `${kind} ${namespace && `${namespace}/`}${name}`.trimEnd();
}

const encoder = new TextEncoder();

/** An API server with `--storage-media-type application/json` stores these. Shown, a Secret is JSON like any other. */
function secretFromJson(value: Uint8Array, showsSecrets: boolean): KubernetesObject | undefined {
  if (showsSecrets) return undefined;
  let meta: { readonly namespace?: unknown; readonly name?: unknown } | undefined;
  try {
    if (value.length <= objectLimits.bytes) meta = JSON.parse(textIn(value) ?? '').metadata;
  } catch {
    // A damaged Secret is concealed, too.
  }
  const nameOf = (name: unknown): string =>
    typeof name === 'string' ? nameText(encoder.encode(name)) : '';
  return hiddenSecret(titleOf('Secret', nameOf(meta?.namespace), nameOf(meta?.name)), value);
}

/** Kubernetes sorts the fields, so the kind follows the data. */
function secretFromYaml(value: Uint8Array, showsSecrets: boolean): KubernetesObject | undefined {
  const isSecret = !showsSecrets && textIn(value)?.includes('\nkind: Secret\n') === true;
  return isSecret ? hiddenSecret('Secret', value) : undefined;
}

function hiddenSecret(title: string, value: Uint8Array): KubernetesObject {
  const lines = [
    { path: ['kind'], text: 'Secret' },
    { path: ['content'], text: '(hidden)', concealed: value },
  ];
  return { title, isSecret: true, isEncrypted: false, lines };
}

type Path = readonly string[];

/** Collects the lines of an object, within the limits. */
class Lines {
  readonly lines: ObjectLine[] = [];
  readonly #object: Uint8Array;
  readonly #conceals: boolean;

  constructor(object: Uint8Array, conceals: boolean) {
    this.#object = object;
    this.#conceals = conceals;
  }

  get #isFull(): boolean {
    return this.lines.length > objectLimits.lines;
  }

  add(line: ObjectLine): void {
    if (this.#isFull) return;
    const isLast = this.lines.length === objectLimits.lines;
    const text = `(cut after ${objectLimits.lines} lines)`;
    this.lines.push(isLast ? { path: ['…'], text, concealed: this.#object } : line);
  }

  fields(parent: Path, fields: readonly Field[], schema: Schema): void {
    const counts = new Map<number, number>();
    for (const [at, { number, value }] of fields.entries()) {
      if (this.#isFull) return;
      const [name = String(number), type] = schema[number] ?? [];
      const index = counts.get(number) ?? 0;
      counts.set(number, index + 1);
      const isMap = type === 'map' || type === 'secret map';
      // The first item has no index: without a schema, a list of one item looks like a single field.
      const path = [...parent, index === 0 || isMap ? name : `${name}[${index}]`];
      // Kubernetes writes an unset text as an empty one. An unknown field may be a message, which means something also when it is empty.
      if (typeof value === 'object' && value.length === 0 && number in schema && !isMap) continue;
      if (typeof value === 'bigint')
        this.add({ path, text: String(type === 'bool' ? value !== 0n : value) });
      else if (isMap) {
        if (fields[at - 1]?.number !== number) this.add({ path });
        this.#entry(path, messageIn(value), type === 'secret map');
      } else if (type === 'time') this.add({ path, text: timeText(value) });
      // A later release may put values into a field that is unknown here.
      else if (this.#conceals && schema === secret && !(number in secret))
        this.#hidden(path, value);
      else this.#unknown(path, value, typeof type === 'object' ? type : {});
    }
  }

  #entry(parent: Path, entry: Message, isSecret: boolean): void {
    const [path, value] = [[...parent, nameText(bytesAt(entry, 1))], bytesAt(entry, 2)];
    if (isSecret && this.#conceals) this.#hidden(path, value);
    else this.#scalar(path, value, plainText(value));
  }

  #hidden(path: Path, concealed: Uint8Array): void {
    this.add({ path, text: '(hidden)', concealed });
  }

  /** Protobuf does not say whether bytes are a text or a message. A message that looks like text begins with field 1: a line break. */
  #unknown(path: Path, value: Uint8Array, schema: Schema): void {
    const text = plainText(value);
    const mayBeMessage =
      path.length < objectLimits.depth && (text === undefined || text[0] === '\n');
    const message = mayBeMessage ? messageIn(value) : undefined;
    if (!message?.isWhole) this.#scalar(path, value, text);
    else {
      this.add({ path });
      this.fields(path, message.fields, schema);
    }
  }

  #scalar(path: Path, value: Uint8Array, text: string | undefined): void {
    const parts = text?.replace(/\n$/, '').split('\n', objectLimits.lines) ?? [];
    if (text === undefined) {
      const isCut = value.length > objectLimits.hexBytes;
      this.add({ path, text: hexText(value), ...(isCut && { concealed: value }) });
    } else if (parts.length === 1) {
      const isUnclear = /^$|^["\s]|\s$/.test(text);
      this.add({ path, text: isUnclear ? JSON.stringify(text) : text });
    } else {
      this.add({ path });
      if (!text.endsWith('\n')) parts.push('(no line break at the end)');
      for (const part of parts) this.add({ path, text: part, isPart: true });
    }
  }
}

function plainText(bytes: Uint8Array): string | undefined {
  const isControl = (byte: number): boolean =>
    byte < 0x20 && byte !== 9 && byte !== 10 && byte !== 13;
  return bytes.some(isControl) ? undefined : textIn(bytes);
}

function hexText(bytes: Uint8Array): string {
  const digits = Array.from(bytes.subarray(0, objectLimits.hexBytes), (byte) =>
    byte.toString(16).padStart(2, '0'),
  );
  return `0x${digits.join('')}${bytes.length > objectLimits.hexBytes ? `… (${bytes.length} bytes)` : ''}`;
}

function timeText(bytes: Uint8Array): string {
  const seconds = messageIn(bytes).fields[0]?.value;
  const time = new Date(typeof seconds === 'bigint' ? Number(seconds) * 1_000 : Number.NaN);
  return Number.isNaN(time.getTime()) ? hexText(bytes) : time.toISOString().replace('.000', '');
}
