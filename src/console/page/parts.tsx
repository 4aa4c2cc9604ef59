import type { ComponentChild, ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { timeText } from './numbers.js';

/* The small components that all views share. */

/** A message of the API. It may begin with a key or a name, and keys may have backticks. So only known commands are marked as code. */
export function Message({ text }: { readonly text: string }) {
  const ended = /[.!?]$/.test(text) ? text : `${text}.`;
  return (
    <>
      {ended
        .split(/`((?:keychaindb |etcdctl |kubectl |server |--)[^`]*)`/)
        .map((part, index) => (index % 2 === 0 ? part : <code key={index}>{part}</code>))}
    </>
  );
}

/** For a text whose first word is never a user's. */
export function Sentence({ text }: { readonly text: string }) {
  return <Message text={text.charAt(0).toUpperCase() + text.slice(1)} />;
}

/** Local time; the tooltip has UTC. @param at ISO 8601 */
export function Time({ at }: { readonly at: string | undefined }) {
  if (at === undefined) return null;
  return (
    <time dateTime={at} title={at}>
      {timeText(at)}
    </time>
  );
}

export function Alert({ text }: { readonly text: string }) {
  return (
    <p class="note bad" role="alert">
      <Message text={text} />
    </p>
  );
}

/** Labelled values side by side. Those that are undefined are left out. */
export function Facts({ of }: { readonly of: Readonly<Record<string, ComponentChild>> }) {
  const known = Object.entries(of).filter(([, value]) => value !== undefined);
  return (
    <dl class="facts">
      {known.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Check({
  label,
  isOn,
  isDisabled = false,
  set,
}: {
  readonly label: string;
  readonly isOn: boolean;
  readonly isDisabled?: boolean;
  readonly set: (isOn: boolean) => void;
}) {
  return (
    <label class="check hint">
      <input type="checkbox" checked={isOn} disabled={isDisabled} onChange={() => set(!isOn)} />
      {label}
    </label>
  );
}

interface TableProps {
  readonly columns: readonly string[];
  /** The rows. */
  readonly children: ComponentChildren;
}

export function Table({ columns, children }: TableProps) {
  return (
    <table>
      <thead>
        <tr>
          {columns.map((name) => (
            <th key={name}>{name}</th>
          ))}
        </tr>
      </thead>
      <tbody>{children}</tbody>
    </table>
  );
}

/** Browsers let pages copy only where the address is this machine, or uses TLS. */
export function CopyButton({ text }: { readonly text: string }) {
  const [isCopied, setCopied] = useState(false);
  if (navigator.clipboard === undefined) return null;
  const copy = async (): Promise<void> => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
  };
  return (
    <button
      type="button"
      class="quiet"
      aria-label={`Copy ${text}`}
      onClick={copy}
      onBlur={() => setCopied(false)}
    >
      {isCopied ? 'Copied' : 'Copy'}
    </button>
  );
}

export function Command({ text }: { readonly text: string }) {
  return (
    <div class="command">
      <code>{text}</code>
      <CopyButton text={text} />
    </div>
  );
}

interface QuestionProps {
  /** The label of the button that goes ahead. */
  readonly action: string;
  /** What would be lost. */
  readonly children: ComponentChildren;
  readonly details?: ComponentChild;
  readonly isWaiting: boolean;
  readonly confirm: () => void;
  readonly cancel: () => void;
}

/** Asks before data is deleted or overwritten. The focus starts on Cancel, so that a second Enter changes nothing. */
export function Question({ action, children, details, isWaiting, confirm, cancel }: QuestionProps) {
  const safe = useRef<HTMLButtonElement>(null);
  useEffect(() => safe.current?.focus(), []);
  return (
    <div
      class="question"
      role="alertdialog"
      aria-label={action}
      onKeyDown={({ key }) => key === 'Escape' && cancel()}
    >
      <p>{children}</p>
      {details}
      <div class="buttons">
        <button ref={safe} type="button" onClick={cancel}>
          Cancel
        </button>
        <button type="button" class="danger" disabled={isWaiting} onClick={confirm}>
          {action}
        </button>
      </div>
    </div>
  );
}
