import { useState } from 'preact/hooks';
import type { EvictionRow } from '../../api/status/report.js';
import { authorName, authorText } from '../../base/author-text.js';
import {
  type ChangeRow,
  folderOf,
  type Kind,
  kinds,
  rowsMax,
  withEvictions,
} from '../model/changes.js';
import type { KeyRange } from '../model/rights.js';
import { useAsked } from './asked.js';
import { type Feed, rangesMax, useFeed } from './change-feed.js';
import { KeyField, keyIn } from './key-field.js';
import { report } from './live.js';
import { countText, numberText } from './numbers.js';
import { Panel } from './panel.js';
import { Time } from './parts.js';
import { linkTo, place, revisionIn } from './place.js';
import { rangesBelow, read } from './stored.js';
import { UndoQuestion } from './undo-question.js';
import { PreviewText, Values } from './value-view.js';

/** What the address selects. A filter makes the page search further back. */
function selection() {
  const { prefix = '', by = '', kind: named = '', until, span } = place.value.fields;
  const kind = (Object.hasOwn(kinds, named) ? named : '') as Kind;
  const isFiltered = prefix !== '' || by !== '' || kind !== '';
  return {
    prefix,
    by,
    kind,
    until: revisionIn(until),
    span: revisionIn(span) ?? (isFiltered ? 10 : 1) * rowsMax,
  };
}

function linkWith(fields: Readonly<Record<string, string | undefined>>): string {
  return linkTo('changes', { ...place.value.fields, ...fields });
}

/** The key whose diff is open. */
interface Opened {
  readonly revision: number;
  /** Whose diff is shown; undefined: the question of an undo. */
  readonly key?: string;
}

/** The changes of the keys that the user may read, and the evictions, newest first. */
export function ChangesView({ readable }: { readonly readable: readonly KeyRange[] }) {
  const selected = selection();
  const name = JSON.stringify(selected);
  return (
    <section class="stack" aria-label="Changes">
      <Filters />
      <Changes key={name} ranges={rangesBelow(selected.prefix, readable)} />
    </section>
  );
}

function Filters() {
  const { prefix, by, kind } = selection();
  const apply = (form: HTMLFormElement | null): void => {
    if (form === null) return;
    const fields = new FormData(form);
    const [by, kind] = [String(fields.get('by')), String(fields.get('kind'))];
    location.hash = linkWith({ prefix: keyIn(fields, 'prefix'), by, kind });
  };
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    apply(event.target as HTMLFormElement);
  };
  // The fields are not controlled: the page draws itself again while the user types.
  return (
    <form class="filters" onSubmit={submit}>
      <KeyField key={prefix} label="Prefix" name="prefix" initial={prefix} placeholder="All keys" />
      <label>
        Author
        <input key={by} name="by" defaultValue={by} placeholder="User or address" />
      </label>
      <label>
        Kind
        <select
          name="kind"
          value={kind}
          onChange={({ currentTarget }) => apply(currentTarget.form)}
        >
          {Object.entries(kinds).map(([value, title]) => (
            <option key={value} value={value}>
              {title}
            </option>
          ))}
        </select>
      </label>
      <button type="submit">Filter</button>
    </form>
  );
}

function Changes({ ranges }: { readonly ranges: readonly KeyRange[] }) {
  const { by, kind, until, span } = selection();
  const asked = useFeed({ ranges, by, kind, until, span });
  return (
    <Panel of={asked} loading="Searching the newest revisions…">
      {(feed) => <ChangeList live={feed} ranges={ranges} />}
    </Panel>
  );
}

function ChangeList({
  live,
  ranges,
}: {
  readonly live: Feed;
  readonly ranges: readonly KeyRange[];
}) {
  const { by, kind, until } = selection();
  const [paused, setPaused] = useState<Feed>();
  const [opened, setOpened] = useState<Opened>();
  const feed = paused ?? live;
  // New rows would push an open diff off the screen.
  const open = (next: Opened | undefined): void => {
    setOpened(next);
    setPaused(next && until === undefined ? feed : undefined);
  };
  const hasEvictions = kind === 'eviction' || (kind === '' && by === '');
  const items = withEvictions(feed.rows, (hasEvictions && report.value?.evictions) || [], {
    hasNewer: until !== undefined,
    hasOlder: feed.isCut || (feed.canGoBack && feed.rows.length > 0),
  });
  return (
    <>
      <div class="buttons">
        <small role="status">
          {until !== undefined ? `Up to revision ${numberText(until)}` : paused ? 'Paused' : 'Live'}
        </small>
        {until !== undefined ? (
          <a href={linkWith({ until: undefined })}>Back to now</a>
        ) : (
          <button
            type="button"
            class="quiet"
            onClick={() => (paused ? open(undefined) : setPaused(live))}
          >
            {paused ? 'Resume' : 'Pause'}
          </button>
        )}
        {by !== '' && feed.rows.length > 0 && (
          <small class="end">
            To undo this author's changes, choose Undo… at the first bad one.
          </small>
        )}
      </div>
      {ranges.length > rangesMax && (
        <p class="note">
          You may read {ranges.length} ranges of keys, and this page follows the first {rangesMax}.
          Enter a prefix to see another.
        </p>
      )}
      <ol class="changes">
        {items.map((item) =>
          'cause' in item ? (
            <Eviction key={`${item.epoch} ${item.id}`} eviction={item} />
          ) : (
            <Change
              key={item.revision}
              row={item}
              ranges={ranges}
              opened={opened?.revision === item.revision ? opened : undefined}
              open={open}
            />
          ),
        )}
      </ol>
      {kind === 'eviction' ? (
        <p class="hint">
          The coordinators remember the evictions of the last hour
          {items.length === 0 && ', and know of none'}.
        </p>
      ) : ranges.length === 0 ? (
        <p class="hint">You may read no key with this prefix.</p>
      ) : (
        <Older feed={feed} />
      )}
    </>
  );
}

/** Says how far back the list goes, and leads further. */
function Older({ feed: { rows, isCut, from, canGoBack, isComplete } }: { readonly feed: Feed }) {
  const { span, by, kind } = selection();
  if (!isComplete) return <p class="hint">Newer revisions were not searched yet.</p>;
  const oldest = rows.at(-1)?.revision ?? from;
  if (isCut || (canGoBack && rows.length === rowsMax))
    return <a href={linkWith({ until: String(oldest - 1) })}>Older changes</a>;
  return (
    <p class="hint">
      {rows.length === 0 ? 'No' : 'No other'} change since revision {numberText(from)} matches.{' '}
      {rows.length === 0 &&
        (by !== '' || kind === 'lease') &&
        'Only the role root sees authors and reasons. '}
      {canGoBack ? (
        <a href={linkWith({ span: String(10 * span) })}>Search further back</a>
      ) : (
        from > 1 && (
          <>
            Earlier revisions are compacted: <code>keychaindb log dump</code> reads them from an
            archive.
          </>
        )
      )}
    </p>
  );
}

function Eviction({ eviction: { id, at, cause, evidence } }: { readonly eviction: EvictionRow }) {
  return (
    <li class="eviction">
      <Time at={at} />
      <p>
        <a href={linkTo('servers', { id })}>{id}</a> was evicted from the chain ({cause}):{' '}
        {evidence}
      </p>
    </li>
  );
}

interface ChangeProps {
  readonly row: ChangeRow;
  readonly ranges: readonly KeyRange[];
  readonly opened: Opened | undefined;
  readonly open: (opened: Opened | undefined) => void;
}

function Change({ row, ranges, opened, open }: ChangeProps) {
  const { revision, time, author, keys, count, scope } = row;
  const by = authorName(author);
  const isUndoing = opened !== undefined && opened.key === undefined;
  return (
    <li>
      <span>
        <Time at={time} />
      </span>
      <span class="by">
        {by === undefined ? (
          author && authorText(author)
        ) : (
          <a href={linkWith({ by })}>{authorText(author)}</a>
        )}
      </span>
      <ul class="changed">
        {keys.map(({ key, preview }) => (
          <li key={key}>
            <button
              type="button"
              class="quiet"
              title="Show the diff"
              aria-expanded={key === opened?.key}
              onClick={() => open(key === opened?.key ? undefined : { revision, key })}
            >
              {key}
            </button>
            <PreviewText preview={preview} />
          </li>
        ))}
        {count > keys.length && (
          <li>
            <small>
              and {countText(count - keys.length, 'more key')}
              {scope !== '' && ` below ${scope}`}
            </small>
          </li>
        )}
      </ul>
      <span class="ways">
        <small>{numberText(revision)}</small>
        <a
          href={linkTo('writes', { trace: String(revision) })}
          aria-label={`Follow revision ${revision}`}
        >
          Follow
        </a>
        <button
          type="button"
          class="quiet"
          aria-label={`Undo revision ${revision}`}
          aria-expanded={isUndoing}
          onClick={() => open(isUndoing ? undefined : { revision })}
        >
          Undo…
        </button>
      </span>
      {opened?.key !== undefined && (
        <Difference key={opened.key} name={opened.key} revision={revision} />
      )}
      {isUndoing && (
        <div class="undo">
          <UndoQuestion
            keys={{ prefix: scope, changedAt: revision }}
            to={revision - 1}
            by="first"
            readable={ranges}
            close={() => open(undefined)}
          />
          {by !== undefined && (
            <a href={linkTo('undo', { prefix: selection().prefix, by, to: String(revision - 1) })}>
              Undo the changes of this author from here on…
            </a>
          )}
        </div>
      )}
    </li>
  );
}

function Difference({ name, revision }: { readonly name: string; readonly revision: number }) {
  const asked = useAsked((signal) => {
    // Revision 0 would mean the newest state.
    const valueAt = async (at: number) =>
      at < 1 ? undefined : (await read(name, undefined, { at, signal }))?.value;
    return Promise.all([valueAt(revision - 1), valueAt(revision)]);
  }, []);
  return (
    <div class="editor">
      <Panel of={asked}>{([before, after]) => <Values before={before} after={after} />}</Panel>
      <a href={linkTo('keys', { prefix: folderOf(name), key: name })}>All versions of this key</a>
    </div>
  );
}
