import { useEffect, useRef, useState } from 'preact/hooks';
import { crumbsOf, type Row } from '../model/folders.js';
import { afterTyping, useAction, useAsked, useSearch } from './asked.js';
import { calmRevision, tick } from './live.js';
import { bytesText, countText, numberText } from './numbers.js';
import { ErrorNote, Panel } from './panel.js';
import { Question } from './parts.js';
import { goToKeys, linkTo, type ViewName } from './place.js';
import {
  countKeys,
  type KeyCount,
  listFolder,
  removePrefix,
  type Scope,
  search,
} from './stored.js';
import { UndoQuestion } from './undo-question.js';

interface Props {
  readonly scope: Scope;
  readonly chosen: string;
  readonly at: number | undefined;
}

/** Rows that a folder shows at first, and that "Show more" adds. */
const pageRows = 100;

/** One folder. Its parent gives it the prefix as its key, so that another folder begins with a new state. */
export function KeyList({ scope, chosen, at }: Props) {
  const { prefix } = scope;
  const [text, setText] = useState('');
  const field = useRef<HTMLInputElement>(null);
  useEffect(() => {
    const find = (event: KeyboardEvent): void => {
      const isTyping = event.target instanceof Element && event.target.matches('input, .code');
      if (event.key !== '/' || isTyping) return;
      event.preventDefault();
      field.current?.focus();
    };
    addEventListener('keydown', find);
    return () => removeEventListener('keydown', find);
  }, []);
  return (
    <section class="list" aria-label="List of keys">
      <div class="find">
        <input
          ref={field}
          title="Press / to search"
          type="search"
          aria-label={prefix === '' ? 'Search keys' : `Search keys below ${prefix}`}
          placeholder={prefix === '' ? 'Search keys' : `Search in ${prefix}`}
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
        />
        <button
          type="button"
          disabled={at !== undefined}
          onClick={() => goToKeys({ key: '', isNew: true })}
        >
          New key
        </button>
      </div>
      <Crumbs view="keys" prefix={prefix} at={at} />
      <Summary scope={scope} at={at} />
      {at !== undefined && text === '' && <Restore key={at} scope={scope} at={at} />}
      {text === '' ? (
        <Folder scope={scope} chosen={chosen} at={at} />
      ) : (
        <Results key={text} scope={scope} text={text} chosen={chosen} at={at} />
      )}
    </section>
  );
}

export function Crumbs({
  view,
  prefix,
  at,
}: {
  readonly view: ViewName;
  readonly prefix: string;
  readonly at?: number | undefined;
}) {
  const folders = crumbsOf(prefix);
  const rest = prefix.slice(folders.at(-1)?.path.length ?? 0);
  return (
    <nav class="crumbs" aria-label="Prefix">
      {[{ path: '', name: 'All keys' }, ...folders].map(({ path, name }) => (
        <a key={path} href={linkTo(view, { prefix: path, at: at?.toString() })}>
          {name}
        </a>
      ))}
      {rest}
    </nav>
  );
}

/** An undo of the open folder. Its parent gives it the revision as its key, so that the slider ends a preview. */
function Restore({
  scope: { prefix, ranges },
  at,
}: {
  readonly scope: Scope;
  readonly at: number;
}) {
  const [isOpen, setOpen] = useState(false);
  if (isOpen)
    return (
      <UndoQuestion
        keys={{ prefix }}
        to={at}
        by="first"
        readable={ranges}
        close={() => setOpen(false)}
      />
    );
  return (
    <button type="button" onClick={() => setOpen(true)}>
      Restore these keys
    </button>
  );
}

/** The number of keys in a folder, and the way to delete them. */
function Summary({ scope: { prefix, ranges }, at }: Omit<Props, 'chosen'>) {
  const [asked, setAsked] = useState<KeyCount & { readonly isBusy: boolean }>();
  const [deleted, setDeleted] = useState<number>();
  const action = useAction();
  // A count is work for the server in proportion to the keys, so a large one is repeated only now and then.
  const known = useRef(0);
  const { answer, error } = useAsked(
    (signal) => countKeys(ranges, { at, signal }),
    [at, deleted],
    at ?? (known.current > 10_000 ? Math.floor(tick.value / 15) : calmRevision.value),
  );
  known.current = answer?.count ?? 0;
  const askFirst = async (isBusy: boolean): Promise<void> => {
    setDeleted(undefined);
    setAsked({ ...(await countKeys(ranges, { at: undefined })), isBusy });
  };
  const remove = async ({ revision, isBusy }: NonNullable<typeof asked>): Promise<void> => {
    const count = await removePrefix(prefix, isBusy ? undefined : revision).finally(() =>
      setAsked(undefined),
    );
    if (count === undefined) await askFirst(true);
    else setDeleted(count);
  };
  return (
    <>
      <div class="buttons summary">
        <small>
          {answer === undefined
            ? error === undefined && 'Counting…'
            : countText(answer.count, 'key')}
        </small>
        {prefix !== '' && at === undefined && known.current > 0 && (
          <button
            type="button"
            class="quiet risky end"
            onClick={() => action.run(() => askFirst(false))}
          >
            Delete prefix
          </button>
        )}
      </div>
      {asked !== undefined && (
        <Question
          action={`Delete ${countText(asked.count, 'key')}`}
          isWaiting={action.isWaiting}
          confirm={() => action.run(() => remove(asked))}
          cancel={() => setAsked(undefined)}
        >
          {asked.isBusy && <b>A client is writing below this prefix, so nothing was deleted. </b>}
          Delete all keys that begin with <code>{prefix}</code>
          {asked.isBusy && ', including those written from now until you confirm'}? Keys without a
          lease can be restored until the history is compacted.
        </Question>
      )}
      {deleted !== undefined && (
        <p class="note" role="status">
          Deleted {countText(deleted, 'key')}.
        </p>
      )}
      <ErrorNote error={action.error} />
    </>
  );
}

function Folder({ scope, chosen, at }: Props) {
  const [count, setCount] = useState(pageRows);
  const asked = useAsked(
    (signal) => listFolder(scope, count, { at, signal }),
    [count, at],
    at ?? calmRevision.value,
  );
  const none =
    at === undefined ? 'There are no keys here.' : 'There were no keys here at that revision.';
  return (
    <Panel of={asked}>
      {({ rows, hasMore }) => (
        <>
          {rows.length === 0 ? (
            <p class="hint">{none}</p>
          ) : (
            <Rows rows={rows} chosen={chosen} at={at} prefix={scope.prefix} />
          )}
          {hasMore && (
            <button type="button" onClick={() => setCount(count + pageRows)}>
              Show more
            </button>
          )}
        </>
      )}
    </Panel>
  );
}

function Results({ scope, text, chosen, at }: Props & { readonly text: string }) {
  const [rounds, setRounds] = useState(1);
  const asked = useSearch(
    async (signal) => {
      await afterTyping();
      return search(scope, { text, rounds }, { at, signal });
    },
    [rounds, at],
    ({ searched }) => (at === undefined ? searched : Number.POSITIVE_INFINITY),
  );
  return (
    <Panel of={asked} loading="Searching…">
      {({ rows, hasMore, searched }) => (
        <>
          {rows.length === 0 ? (
            <p class="hint">
              No key{hasMore && ` among the first ${numberText(searched)}`} contains “{text}”.
            </p>
          ) : (
            <Rows rows={rows} chosen={chosen} at={at} prefix={scope.prefix} />
          )}
          {hasMore && (
            <button type="button" disabled={asked.isWaiting} onClick={() => setRounds(rounds + 1)}>
              Search further
            </button>
          )}
        </>
      )}
    </Panel>
  );
}

function Rows({
  rows,
  chosen,
  at,
  prefix,
}: Pick<Props, 'chosen' | 'at'> & { readonly prefix: string; readonly rows: readonly Row[] }) {
  const state = at?.toString();
  return (
    <ul class="rows" onKeyDown={moveFocus}>
      {rows.map(({ isFolder, path, name, bytes }) => {
        const to = isFolder ? { prefix: path, at: state } : { prefix, key: path, at: state };
        return (
          <li key={path}>
            <a
              class={isFolder ? 'folder' : ''}
              href={linkTo('keys', to)}
              aria-current={path === chosen ? 'true' : undefined}
            >
              {name || path}
            </a>
            {bytes !== undefined && <small>{bytesText(bytes)}</small>}
          </li>
        );
      })}
    </ul>
  );
}

/** The arrow keys go from row to row. */
function moveFocus(event: KeyboardEvent): void {
  const row = event.target instanceof Element ? event.target.closest('li') : null;
  const next =
    event.key === 'ArrowDown'
      ? row?.nextElementSibling
      : event.key === 'ArrowUp'
        ? row?.previousElementSibling
        : undefined;
  if (next === undefined || next === null) return;
  event.preventDefault();
  next.querySelector('a')?.focus();
}
