import { isBy } from '../../base/author-text.js';
import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { keyText } from '../../base/key-text.js';
import type { KeyChange } from '../../gen/keychaindb/v1/kv.js';
import { KeySelection } from '../../model/operations/key-selection.js';
import type { Moment, StateAt } from '../past/cluster.js';
import type { Past } from '../past/past.js';
import { LastChanges, summaryOf } from './authors.js';
import { deletionOf, isTerminating } from './namespace.js';
import type { Comparison } from './undo.js';

/*
 * From what a user asks for to the two states that a `Plan` compares. It only reads, and all that it reads comes through `Sources`.
 * The command line and the console both run it.
 */

export interface UndoRequest {
  readonly keys: KeySelection;
  /** Undefined: the beginning of the cluster's history with `by`, and otherwise the state before the deletion of the one namespace. */
  readonly to: Moment | undefined;
  readonly timeline?: string | undefined;
  /** The revision of the present state; undefined: the newest one. */
  readonly asOf?: number | undefined;
  /** Take back only the changes of these authors, as `isBy` names them. */
  readonly by?: readonly string[] | undefined;
  readonly onlyMissing: boolean;
  /** Find the last change of each key for a preview, if that is possible. */
  readonly withAuthors: boolean;
}

export interface Sources {
  readonly past: Pick<Past, 'stateAt' | 'changes' | 'versions' | 'historyFrom'>;
  readonly clock: Pick<Clock, 'monotonic'>;
  readonly notice: (text: string) => void;
}

export interface PreparedUndo {
  readonly past: Omit<StateAt, 'entries'>;
  readonly present: Omit<StateAt, 'entries'>;
  readonly comparison: Comparison;
  /** Undefined: the authors are not known. */
  readonly changes: LastChanges | undefined;
}

interface Period {
  readonly keys: KeySelection;
  readonly after: number;
  readonly through: number;
}

/** A preview waits this long for its authors: the cluster holds the states that it compares for a minute. */
const previewMs = 20_000;

/** Rejects with CONDITION_FAILED if `by` matches no change, or a namespace is terminating. */
export async function prepareUndo(request: UndoRequest, sources: Sources): Promise<PreparedUndo> {
  const { keys, timeline, asOf = 0, by, onlyMissing } = request;
  await refuseTerminating(keys, sources);
  const past = await sources.past.stateAt(keys, await momentOf(request, sources), timeline);
  const present = await sources.past.stateAt(keys, { revision: asOf }).catch((thrown: unknown) => {
    const { reason, message } = KeychainError.from(thrown);
    throw asOf === 0 ? thrown : new KeychainError(reason, `--as-of: ${message}`);
  });
  const period = { keys, after: past.revision, through: present.revision };
  const whole = { past: withoutTerminating(past, keys), present: present.entries, onlyMissing };
  if (by !== undefined) {
    const changes = await changesBy(by, period, sources);
    return { past, present, changes, comparison: await changes.narrow(whole) };
  }
  // The revisions of another timeline are not those of this cluster.
  const hasAuthors = request.withAuthors && timeline === undefined;
  const changes = hasAuthors ? await knownChanges(period, sources) : undefined;
  return { past, present, changes, comparison: whole };
}

/** The last change of each key in a period. */
export async function changesIn(period: Period, { past }: Sources): Promise<LastChanges> {
  // A user may have the rights to each range, and not to the keys between them.
  async function* eachRange(): AsyncIterable<KeyChange> {
    for (const range of period.keys.ranges) {
      const keys = new KeySelection({ ranges: [range] });
      for await (const change of flat(past.changes({ ...period, keys })))
        if (period.keys.has(change.key)) yield change;
    }
  }
  return LastChanges.read(() => flat(past.changes(period))).catch((thrown: unknown) => {
    if (KeychainError.from(thrown).reason !== 'NOT_PERMITTED') throw thrown;
    return LastChanges.read(eachRange);
  });
}

async function momentOf(
  { keys, to, by, timeline }: UndoRequest,
  { past, notice }: Sources,
): Promise<Moment> {
  if (to !== undefined) return to;
  if (by !== undefined) {
    const revision = await past.historyFrom(keys);
    if (revision > 1)
      notice(`history begins at revision ${revision}: for older changes, add --to-time`);
    return { revision };
  }
  const [namespace, other] = keys.namespaces;
  if (namespace === undefined || other !== undefined || timeline !== undefined) {
    const hint =
      other === undefined
        ? '`keychaindb history KEY` lists the revisions of a key'
        : 'without one, undo one namespace at a time';
    const message = `name the past state with --to-revision or --to-time; ${hint}`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  const { revision, time } = await deletionOf(
    namespace,
    past.versions(keys.keyOfNamespace(namespace)),
  );
  const when = time === undefined ? '' : `, ${new Date(time).toJSON()}`;
  notice(`the deletion of ${namespace} began in revision ${revision}${when}`);
  return { revision: revision - 1 };
}

function namespaceKeys(keys: KeySelection): KeySelection {
  return new KeySelection({ keys: keys.namespaces.map((name) => keys.keyOfNamespace(name)) });
}

async function refuseTerminating(keys: KeySelection, { past }: Sources): Promise<void> {
  if (keys.namespaces.length === 0) return;
  const { entries } = await past.stateAt(namespaceKeys(keys), { revision: 0 });
  for await (const { key, value } of entries) {
    if (!isTerminating(value)) continue;
    const message = `${keyText(key)} is terminating, and would delete its objects again: wait until \`kubectl get namespace\` no longer lists it`;
    throw new KeychainError('CONDITION_FAILED', message);
  }
}

/** All values are read before the first write, so this refusal comes in time. */
async function* withoutTerminating({ revision, entries }: StateAt, keys: KeySelection) {
  const namespaces = namespaceKeys(keys);
  for await (const entry of entries) {
    if (namespaces.has(entry.key) && isTerminating(entry.value)) {
      const message = `${keyText(entry.key)} was already terminating in revision ${revision}: name an earlier state, or none`;
      throw new KeychainError('CONDITION_FAILED', message);
    }
    yield entry;
  }
}

/** It needs every change. */
async function changesBy(
  by: readonly string[],
  period: Period,
  { past, notice }: Sources,
): Promise<LastChanges> {
  const unmatched = new Set(by);
  const changes = await LastChanges.read(
    () => flat(past.changes({ ...period, withAuthor: true })),
    (author) => {
      const names = by.filter((name) => isBy(author, name));
      for (const name of names) unmatched.delete(name);
      return names.length > 0;
    },
  );
  if (unmatched.size === 0) return changes;
  const all = [...changes.all()];
  if (all.length > 0 && changes.authors.every((author) => author === undefined)) {
    const message = `no change since revision ${period.after} shows its author: choosing by author needs the role root, and servers that record authors`;
    throw new KeychainError('CONDITION_FAILED', message);
  }
  const others = all.length === 0 ? '' : `; the last changes are by ${summaryOf(all)}`;
  const message = `no change since revision ${period.after} is by ${[...unmatched].join(' or ')}${others}`;
  if (by.every((name) => unmatched.has(name))) throw new KeychainError('CONDITION_FAILED', message);
  notice(message);
  return changes;
}

/** A preview does without the authors that it can't get. */
async function knownChanges(
  period: Period,
  { past, clock, notice }: Sources,
): Promise<LastChanges | undefined> {
  const until = clock.monotonic() + previewMs;
  async function* afterGaps(after: number): AsyncIterable<KeyChange> {
    try {
      for await (const change of flat(past.changes({ ...period, after, withAuthor: true }))) {
        if (clock.monotonic() > until)
          throw new KeychainError(
            'DEADLINE',
            `reading the changes takes over ${previewMs / 1_000} s`,
          );
        yield change;
      }
    } catch (thrown) {
      const next = Number(KeychainError.from(thrown).metadata['historyFrom']);
      if (!(next - 1 > after)) throw thrown;
      yield* afterGaps(next - 1);
    }
  }
  return LastChanges.read(() => afterGaps(period.after)).catch((thrown: unknown) => {
    notice(`the preview names no authors: ${KeychainError.from(thrown).message}`);
    return undefined;
  });
}

async function* flat(
  revisions: AsyncIterable<{ readonly changes: readonly KeyChange[] }>,
): AsyncIterable<KeyChange> {
  for await (const { changes } of revisions) yield* changes;
}
