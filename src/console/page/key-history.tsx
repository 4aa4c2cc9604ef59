import { useMemo, useState } from 'preact/hooks';
import { authorText } from '../../base/author-text.js';
import { valuePreview } from '../model/value-text.js';
import { useAsked } from './asked.js';
import { numberText } from './numbers.js';
import { Panel } from './panel.js';
import { Time } from './parts.js';
import { goToKeys, linkTo } from './place.js';
import { historyOf, type Version } from './stored.js';
import { PreviewText, Values } from './value-view.js';

const pageSize = 12;

interface Props {
  readonly name: string;
  readonly at: number | undefined;
  readonly historyFrom: number;
  /** The revision of the value that the page shows: the history is read again when it changes. */
  readonly changed: number | undefined;
}

type Pair = Readonly<Record<'before' | 'after', Version>>;

/** The versions of a key that are kept, newest first. */
export function KeyHistory({ name, at, historyFrom, changed }: Props) {
  const [pages, setPages] = useState(1);
  const asked = useAsked(
    (signal) => readVersions(name, pages, signal),
    [pages],
    `${changed} ${historyFrom}`,
  );
  return (
    <Panel of={asked}>
      {({ versions, hasMore }) =>
        versions.length > 0 && (
          <Versions
            versions={versions}
            at={at}
            historyFrom={historyFrom}
            more={hasMore ? () => setPages(pages + 1) : undefined}
          />
        )
      }
    </Panel>
  );
}

interface VersionsProps extends Pick<Props, 'at' | 'historyFrom'> {
  readonly versions: readonly Version[];
  /** Undefined: there are no older ones. */
  readonly more: (() => void) | undefined;
}

function Versions({ versions, at, historyFrom, more }: VersionsProps) {
  const [pair, setPair] = useState<Pair>();
  const shown = versions.find((version) => version.revision <= (at ?? Number.POSITIVE_INFINITY));
  const oldest = versions.at(-1)?.revision ?? historyFrom;
  return (
    <section class="history">
      <h3>History</h3>
      {pair && <Comparison versions={versions} pair={pair} setPair={setPair} />}
      <ol>
        {versions.map((version, index) => {
          const { revision } = version;
          const before = versions[index + 1];
          return (
            <li key={revision}>
              <button
                type="button"
                class="version"
                aria-current={version === shown ? 'true' : undefined}
                onClick={() =>
                  goToKeys({ at: index === 0 ? undefined : Math.max(revision, historyFrom) })
                }
              >
                <span class="revision">{numberText(revision)}</span>
                <Preview version={version} />
                {version.author && <small>{authorText(version.author)}</small>}
                <Time at={version.time} />
              </button>
              {before && (
                <button
                  type="button"
                  class="quiet"
                  aria-label={`Diff of revision ${revision}`}
                  onClick={() => setPair({ before, after: version })}
                >
                  Diff
                </button>
              )}
              <a
                href={linkTo('writes', { trace: String(revision) })}
                aria-label={`Follow revision ${revision}`}
              >
                Follow
              </a>
            </li>
          );
        })}
      </ol>
      {oldest < historyFrom && versions.length > 1 && (
        <p class="hint">
          History begins at revision {numberText(historyFrom)}. The version of revision{' '}
          {numberText(oldest)} opens there: the key still had that value.
        </p>
      )}
      {more && (
        <button type="button" onClick={more}>
          Show older versions
        </button>
      )}
    </section>
  );
}

async function readVersions(
  name: string,
  pages: number,
  signal: AbortSignal,
): Promise<{ readonly versions: readonly Version[]; readonly hasMore: boolean }> {
  const versions: Version[] = [];
  let hasMore = true;
  // A page of large values may hold one version, and a diff needs two.
  for (let count = 0; hasMore && (count < pages || versions.length <= pages); count += 1) {
    const page = await historyOf(name, {
      limit: pageSize,
      before: versions.at(-1)?.revision,
      signal,
    });
    versions.push(...page.versions);
    hasMore = page.isCut;
  }
  return { versions, hasMore };
}

function Preview({ version: { isDeleted, value } }: { readonly version: Version }) {
  const preview = useMemo(() => valuePreview(value), [value]);
  return <PreviewText preview={isDeleted ? undefined : preview} />;
}

function Comparison({
  versions,
  pair,
  setPair,
}: {
  readonly versions: readonly Version[];
  readonly pair: Pair;
  readonly setPair: (pair: Pair | undefined) => void;
}) {
  const valueAt = (side: keyof Pair) => (pair[side].isDeleted ? undefined : pair[side].value);
  const choice = (side: keyof Pair, label: string) => {
    // On a busy key the chosen version may have left the newest page.
    const isListed = versions.some(({ revision }) => revision === pair[side].revision);
    const options = isListed ? versions : [...versions, pair[side]];
    return (
      <label>
        {label}
        <select
          value={pair[side].revision}
          onChange={(event) =>
            setPair({ ...pair, [side]: options[event.currentTarget.selectedIndex] })
          }
        >
          {options.map(({ revision, isDeleted }) => (
            <option key={revision} value={revision}>
              {numberText(revision)}
              {isDeleted && ' (deleted)'}
            </option>
          ))}
        </select>
      </label>
    );
  };
  return (
    <div class="editor comparison">
      <div class="buttons">
        {choice('before', 'From revision')}
        {choice('after', 'to revision')}
        <button type="button" class="quiet end" onClick={() => setPair(undefined)}>
          Close
        </button>
      </div>
      <Values before={valueAt('before')} after={valueAt('after')} />
    </div>
  );
}
