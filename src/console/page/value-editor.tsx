import { useMemo, useState } from 'preact/hooks';
import { formatJson, valueText } from '../model/value-text.js';
import { type Editing, type EditingOptions, useEditing } from './editing.js';
import { numberText } from './numbers.js';
import { ErrorNote } from './panel.js';
import { Question } from './parts.js';
import { linkTo } from './place.js';
import { mayDiscard } from './unsaved.js';
import { Diff, DownloadButton, UploadButton, Value } from './value-view.js';

/** The present value of a key, with the buttons that change it. */
export function ValueEditor(props: EditingOptions) {
  const { name, stored } = props;
  const editing = useEditing(props);
  const { value, isChanged, isBehind, isRefused, action, done } = editing;
  const [isReviewed, setReviewed] = useState(false);
  /** The revision that the user is asked to delete. */
  const [doomed, setDoomed] = useState<number>();
  return (
    <div class="editor">
      {stored === undefined && <p class="hint">There is no such key now. Saving creates it.</p>}
      <Value value={value} onChange={editing.write} onSave={editing.save} />
      {(isBehind || isRefused) && <Conflict editing={editing} />}
      <ErrorNote error={action.error} />
      <div class="buttons">
        <button
          type="button"
          class="main"
          title="Ctrl+Enter"
          disabled={!isChanged || action.isWaiting || isRefused}
          onClick={editing.save}
        >
          Save
        </button>
        {isChanged && (
          <button type="button" onClick={editing.discard}>
            Discard
          </button>
        )}
        {isChanged && !isBehind && stored !== undefined && (
          <button type="button" aria-pressed={isReviewed} onClick={() => setReviewed(!isReviewed)}>
            Show changes
          </button>
        )}
        <FormatButton value={value} onChange={editing.write} />
        <span class="buttons end">
          <DownloadButton name={name} value={value} />
          <UploadButton replacesDraft={isChanged} action={action} onChange={editing.write} />
          {stored !== undefined && !isChanged && (
            <button type="button" class="quiet risky" onClick={() => setDoomed(stored.revision)}>
              Delete
            </button>
          )}
        </span>
      </div>
      {done !== undefined && !isChanged && (
        <p role="status">
          {done.what} revision {numberText(done.revision)}.{' '}
          <a href={linkTo('writes', { trace: done.traceId })}>Follow it</a>
        </p>
      )}
      {doomed !== undefined && (
        <Question
          action="Delete the key"
          isWaiting={action.isWaiting}
          confirm={() => {
            setDoomed(undefined);
            editing.remove(doomed);
          }}
          cancel={() => setDoomed(undefined)}
        >
          Delete <code>{name}</code>? Its versions stay in the history until that is compacted.
        </Question>
      )}
      {isReviewed && isChanged && !isBehind && stored && (
        <Diff before={stored.value} after={value} />
      )}
    </div>
  );
}

/** Shown only if formatting would change the value. */
export function FormatButton({
  value,
  onChange,
}: {
  readonly value: Uint8Array;
  readonly onChange: (value: Uint8Array) => void;
}) {
  const formatted = useMemo(() => {
    const text = valueText(value) ?? '';
    const result = formatJson(text);
    return result === text ? undefined : result;
  }, [value]);
  if (formatted === undefined) return null;
  return (
    <button
      type="button"
      title="Indents the stored value, too. Changes only white space"
      onClick={() => onChange(new TextEncoder().encode(formatted))}
    >
      Format JSON
    </button>
  );
}

/** Another client has changed the key. The editor above stays open, so that the user can merge the two values. */
function Conflict({ editing }: { readonly editing: Editing }) {
  const { theirs } = editing;
  return (
    <section class="conflict">
      <p role="alert">
        {editing.isRefused && <b>Another client was faster: your value is not stored. </b>}
        Another client has {theirs ? 'changed' : 'deleted'} this key since you began
        {theirs && `, last in revision ${numberText(theirs.revision)}`}. You can go on editing
        above.
      </p>
      {theirs && (
        <>
          <p class="hint">Stored now:</p>
          <Value label="Stored now" value={theirs.value} />
          <p class="hint">Storing your value would make these changes to theirs:</p>
          <Diff before={theirs.value} after={editing.value} />
        </>
      )}
      <div class="buttons">
        <button type="button" onClick={() => mayDiscard() && editing.discard()}>
          Keep theirs
        </button>
        <button
          type="button"
          class="main"
          disabled={editing.action.isWaiting}
          onClick={editing.insist}
        >
          Store mine
        </button>
      </div>
    </section>
  );
}
