import { useRef, useState } from 'preact/hooks';
import { useAsked } from './asked.js';
import { KeyHistory } from './key-history.js';
import { revision } from './live.js';
import { bytesText, leaseHex, numberText } from './numbers.js';
import { Panel } from './panel.js';
import { CopyButton, Facts } from './parts.js';
import { goToKeys, keysPlace, linkTo } from './place.js';
import { read, type Stored } from './stored.js';
import { ValueEditor } from './value-editor.js';
import { DownloadButton, Value } from './value-view.js';

interface Props {
  readonly name: string;
  readonly at: number | undefined;
  readonly historyFrom: number;
}

/** One key: its value now or in the past, and its history. */
export function KeyPanel({ name, at, historyFrom }: Props) {
  /** A value of the past that the user wants back. */
  const draft = useRef<Uint8Array>(undefined);
  const known = useRef<Stored>(undefined);
  const [reloads, setReloads] = useState(0);
  const asked = useAsked(
    async (signal) => ({ at, stored: await read(name, known.current, { at, signal }) }),
    [at],
    `${at ?? revision.value} ${reloads}`,
  );
  const { answer } = asked;
  known.current = answer?.stored;
  const restore = (value: Uint8Array): void => {
    draft.current = value;
    goToKeys({ at: undefined });
  };
  const takeDraft = (): Uint8Array | undefined => {
    const value = draft.current;
    draft.current = undefined;
    return value;
  };
  return (
    <section class="panel key" aria-label={`Key ${name}`}>
      <a class="back" href={linkTo('keys', { prefix: keysPlace().prefix, at: at?.toString() })}>
        Back to the list
      </a>
      <header>
        <h2>{name.split(/(?<=\/)/).map((part, at) => [part, <wbr key={at} />])}</h2>
        <CopyButton text={name} />
      </header>
      <Panel of={asked} keepsContent>
        {(answer) =>
          answer.at === at && (
            <>
              {answer.stored && <KeyFacts stored={answer.stored} />}
              {at === undefined ? (
                <ValueEditor
                  name={name}
                  stored={answer.stored}
                  takeDraft={takeDraft}
                  reload={() => setReloads((count) => count + 1)}
                />
              ) : (
                <PastValue name={name} stored={answer.stored} restore={restore} />
              )}
            </>
          )
        }
      </Panel>
      {answer !== undefined && (
        <KeyHistory
          name={name}
          at={at}
          historyFrom={historyFrom}
          changed={answer.stored?.revision}
        />
      )}
    </section>
  );
}

function KeyFacts({ stored }: { readonly stored: Stored }) {
  const { lease } = stored;
  return (
    <Facts
      of={{
        'Mod revision': numberText(stored.revision),
        'Create revision': numberText(stored.createRevision),
        Version: numberText(stored.version),
        Size: bytesText(stored.value.byteLength),
        Lease: lease && <a href={linkTo('leases', { lease })}>{leaseHex(lease)}</a>,
      }}
    />
  );
}

function PastValue({
  name,
  stored,
  restore,
}: {
  readonly name: string;
  readonly stored: Stored | undefined;
  readonly restore: (value: Uint8Array) => void;
}) {
  if (stored === undefined) return <p class="note">At this revision there was no such key.</p>;
  return (
    <div class="editor">
      <Value value={stored.value} />
      <div class="buttons">
        <button type="button" onClick={() => restore(stored.value)}>
          Use this value again
        </button>
        <span class="end">
          <DownloadButton name={name} value={stored.value} />
        </span>
      </div>
    </div>
  );
}
