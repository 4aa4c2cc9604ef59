import { useMemo, useRef, useState } from 'preact/hooks';
import { type KubernetesObject, kubernetesObject, treeOf } from '../../base/kubernetes-object.js';
import {
  compactJson,
  comparable,
  hexBytesMax,
  hexDump,
  indentedJson,
  type ValuePreview,
  valueText,
} from '../model/value-text.js';
import type { Action } from './asked.js';
import { Code } from './code.js';
import { bytesText } from './numbers.js';
import { Check } from './parts.js';
import { mayDiscard } from './unsaved.js';

interface ValueProps {
  readonly value: Uint8Array;
  readonly label?: string;
  /** Absent: the value is read-only. A binary value always is. */
  readonly onChange?: ((value: Uint8Array) => void) | undefined;
  readonly onSave?: (() => void) | undefined;
}

const encoder = new TextEncoder();

/** A value as an object of Kubernetes, as text, or as a hex dump if it is binary. */
export function Value({ value, label = 'Value', onChange, onSave }: ValueProps) {
  const [showsSecrets, setShowsSecrets] = useState(false);
  const [showsBytes, setShowsBytes] = useState(false);
  const concealed = useMemo(() => kubernetesObject(value), [value]);
  const object = useMemo(
    () => (showsSecrets ? kubernetesObject(value, true) : concealed),
    [value, showsSecrets],
  );
  const isHidden = concealed?.isSecret === true && !showsSecrets;
  const change = (typed: Uint8Array): void => {
    // The editor must not close while the user types a Secret.
    if (kubernetesObject(typed)?.isSecret) setShowsSecrets(true);
    onChange?.(typed);
  };
  return (
    <>
      {object !== undefined && (isHidden || !showsBytes) ? (
        <ObjectValue object={object} label={label} />
      ) : (
        <PlainValue value={value} label={label} onChange={onChange && change} onSave={onSave} />
      )}
      {concealed?.isSecret && (
        <Check label={secretsLabel} isOn={showsSecrets} set={setShowsSecrets} />
      )}
      {object !== undefined && !isHidden && (
        <Check label="Show the bytes" isOn={showsBytes} set={setShowsBytes} />
      )}
    </>
  );
}

const secretsLabel = 'Show the values of this Secret';

function ObjectValue({
  object,
  label,
}: {
  readonly object: KubernetesObject;
  readonly label: string;
}) {
  const text = useMemo(() => treeOf(object.lines).join('\n'), [object]);
  if (object.isEncrypted)
    return <p class="note">This value is {object.title}. Only the API server can read it.</p>;
  return (
    <>
      <Code label={label} text={text} />
      <p class="hint">
        A Kubernetes object. Numbers stand for the fields of its Protobuf message, and empty fields
        are left out.
      </p>
    </>
  );
}

function PlainValue({ value, ...props }: ValueProps & { readonly label: string }) {
  const text = useMemo(() => valueText(value), [value]);
  if (text !== undefined) return <TextValue text={text} {...props} />;
  return (
    <>
      <Code label={props.label} text={hexDump(value)} isHex />
      <p class="hint">
        A binary value of {bytesText(value.byteLength)}.
        {value.byteLength > hexBytesMax &&
          ` The first ${bytesText(hexBytesMax)} are shown: download it to see all.`}
      </p>
    </>
  );
}

/** @param preview undefined: the key was deleted */
export function PreviewText({ preview }: { readonly preview: ValuePreview | undefined }) {
  const { text, isDescription } = preview ?? { text: 'deleted', isDescription: true };
  return <span class="preview">{isDescription ? <em>{text}</em> : text}</span>;
}

/** What the editor shows for the text of a value. */
interface Layout {
  readonly text: string;
  /** Undefined: the text itself. */
  readonly indented: string | undefined;
}

/** JSON without any white space is shown and edited with indentation, and stays on one line in the value. */
function TextValue({
  text,
  label,
  onChange,
  onSave,
}: Omit<ValueProps, 'value'> & Readonly<Record<'text' | 'label', string>>) {
  const [isRaw, setRaw] = useState(false);
  const layout = useRef<Layout>(undefined);
  // Only a text from outside is laid out: typing must not move the cursor.
  if (layout.current?.text !== text) layout.current = { text, indented: indentedJson(text) };
  const indented = isRaw ? undefined : layout.current.indented;
  const change = (typed: string): void => {
    layout.current =
      indented === undefined
        ? { text: typed, indented }
        : { text: compactJson(typed), indented: typed };
    onChange?.(encoder.encode(layout.current.text));
  };
  return (
    <>
      <Code label={label} text={indented ?? text} onChange={onChange && change} onSave={onSave} />
      {indented === text && (
        <p class="hint">This is no valid JSON, so it is stored as it is shown.</p>
      )}
      {layout.current.indented !== undefined && indented !== text && (
        <Check
          label="Show indented; the stored JSON stays on one line"
          isOn={!isRaw}
          set={(isOn) => setRaw(!isOn)}
        />
      )}
    </>
  );
}

export function Diff({ before, after }: Readonly<Record<'before' | 'after', Uint8Array>>) {
  const [showsSecrets, setShowsSecrets] = useState(false);
  const texts = useMemo(
    () => comparable(before, after, showsSecrets),
    [before, after, showsSecrets],
  );
  const isSecret = useMemo(
    () => [before, after].some((value) => kubernetesObject(value)?.isSecret),
    [before, after],
  );
  const isEqual = before.length === after.length && before.every((byte, at) => byte === after[at]);
  if (isEqual) return <p class="note">Both values are equal.</p>;
  const isHex = texts.form === 'hex';
  return (
    <>
      <Code label="Differences" original={texts.before} text={texts.after} isHex={isHex} />
      {texts.form === 'formatted' && <p class="hint">Both values are shown as formatted JSON.</p>}
      {texts.form === 'object' && texts.before === texts.after && (
        <p class="hint">The values differ only in bytes that are not shown here.</p>
      )}
      {isSecret && <Check label={secretsLabel} isOn={showsSecrets} set={setShowsSecrets} />}
      {isHex && Math.max(before.length, after.length) > hexBytesMax && (
        <p class="hint">
          The values differ. Only their first {bytesText(hexBytesMax)} are compared here.
        </p>
      )}
    </>
  );
}

/** Undefined: the key did not exist. */
export function Values({
  before,
  after,
}: Readonly<Record<'before' | 'after', Uint8Array | undefined>>) {
  if (before && after) return <Diff before={before} after={after} />;
  const only = before ?? after;
  if (only === undefined) return <p class="note">The key existed in neither state.</p>;
  return (
    <>
      <p class="hint">
        {before
          ? 'The key was deleted. It had this value.'
          : 'The key was created with this value.'}
      </p>
      <Value value={only} />
    </>
  );
}

export function DownloadButton({
  name,
  value,
}: {
  readonly name: string;
  readonly value: Uint8Array;
}) {
  const download = (): void => {
    const link = document.createElement('a');
    link.href = URL.createObjectURL(
      new Blob([value.slice()], { type: 'application/octet-stream' }),
    );
    link.download = name.split('/').findLast((part) => part !== '') ?? 'value';
    link.click();
    URL.revokeObjectURL(link.href);
  };
  return (
    <button type="button" class="quiet" onClick={download}>
      Download
    </button>
  );
}

/** A larger file could exhaust the memory of the tab before the server has refused it. */
const fileBytesMax = 64 << 20;

/** Reads a file into the draft of a value. It stores nothing. */
export function UploadButton({
  replacesDraft,
  action,
  onChange,
}: {
  readonly replacesDraft: boolean;
  readonly action: Action;
  readonly onChange: (value: Uint8Array) => void;
}) {
  const take = (input: HTMLInputElement): void =>
    action.run(async () => {
      const file = input.files?.[0];
      // Otherwise the same file could not be chosen again.
      input.value = '';
      if (file === undefined || (replacesDraft && !mayDiscard())) return;
      if (file.size > fileBytesMax) {
        const sizes = `${bytesText(file.size)}, and the console reads at most ${bytesText(fileBytesMax)}`;
        throw new Error(`the file has ${sizes}: choose a smaller one`);
      }
      onChange(new Uint8Array(await file.arrayBuffer()));
    });
  return (
    <label class="upload">
      Upload
      <input type="file" class="unseen" onChange={({ currentTarget }) => take(currentTarget)} />
    </label>
  );
}
