import { useMemo, useRef, useState } from 'preact/hooks';
import {
  compactJson,
  comparable,
  hexBytesMax,
  hexDump,
  indentedJson,
  valueText,
} from '../model/value-text.js';
import type { Action } from './asked.js';
import { Code } from './code.js';
import { bytesText } from './numbers.js';

interface ValueProps {
  readonly value: Uint8Array;
  readonly label?: string;
  /** Absent: the value is read-only. A binary value always is. */
  readonly onChange?: (value: Uint8Array) => void;
  readonly onSave?: () => void;
}

const encoder = new TextEncoder();

/** A value as text, or as a hex dump if it is binary. */
export function Value({ value, label = 'Value', ...editing }: ValueProps) {
  const text = useMemo(() => valueText(value), [value]);
  if (text !== undefined) return <TextValue text={text} label={label} {...editing} />;
  return (
    <>
      <Code label={label} text={hexDump(value)} isHex />
      <p class="hint">
        A binary value of {bytesText(value.byteLength)}.
        {String.fromCharCode(...value.subarray(0, 4)) === 'k8s\0' &&
          ' It is a Kubernetes object in protobuf: kubectl shows it as text.'}
        {value.byteLength > hexBytesMax &&
          ` The first ${bytesText(hexBytesMax)} are shown: download it to see all.`}
      </p>
    </>
  );
}

/** What the editor shows for the text of a value. */
interface Layout {
  readonly text: string;
  /** Undefined: the text itself. */
  readonly indented: string | undefined;
}

/** JSON on one line is shown and edited with indentation, and stays on one line in the value. */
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
      {layout.current.indented !== undefined && (
        <label class="check hint">
          <input type="checkbox" checked={!isRaw} onChange={() => setRaw(!isRaw)} />
          Show indented; the stored JSON stays on one line
        </label>
      )}
    </>
  );
}

export function Diff({ before, after }: Readonly<Record<'before' | 'after', Uint8Array>>) {
  const texts = useMemo(() => comparable(before, after), [before, after]);
  const isEqual = before.length === after.length && before.every((byte, at) => byte === after[at]);
  if (isEqual) return <p class="note">Both values are equal.</p>;
  const isHex = texts.form === 'hex';
  return (
    <>
      <Code label="Differences" original={texts.before} text={texts.after} isHex={isHex} />
      {texts.form === 'formatted' && <p class="hint">Both values are shown as formatted JSON.</p>}
      {isHex && Math.max(before.length, after.length) > hexBytesMax && (
        <p class="hint">
          The values differ. Only their first {bytesText(hexBytesMax)} are compared here.
        </p>
      )}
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
  action,
  onChange,
}: {
  readonly action: Action;
  readonly onChange: (value: Uint8Array) => void;
}) {
  const take = (input: HTMLInputElement): void =>
    action.run(async () => {
      const file = input.files?.[0];
      // Otherwise the same file could not be chosen again.
      input.value = '';
      if (file === undefined) return;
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
