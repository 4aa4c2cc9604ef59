import { useEffect, useRef, useState } from 'preact/hooks';
import { compareKeys } from '../../base/key-order.js';
import { type Action, useAction } from './asked.js';
import { type Outcome, remove, type Stored, store } from './stored.js';
import { useUnsaved } from './unsaved.js';

export interface EditingOptions {
  readonly name: string;
  /** The newest value; undefined: there is no such key now. */
  readonly stored: Stored | undefined;
  /** A value to begin with, in place of the stored one; it is given once. */
  readonly takeDraft: () => Uint8Array | undefined;
  /** Reads the value again. */
  readonly reload: () => void;
}

interface Draft {
  readonly value: Uint8Array;
  /** The revision that the user began with; 0: there was no such key. */
  readonly base: number;
  /** The value is stored, and will be read back in a moment. */
  readonly isSaved?: true;
}

export interface Editing {
  readonly value: Uint8Array;
  readonly isChanged: boolean;
  /** Another client has changed the key since the user began. */
  readonly isBehind: boolean;
  readonly action: Action;
  readonly done:
    | { readonly what: string; readonly revision: number; readonly traceId: string }
    | undefined;
  /** A save has met that change, and stored nothing. */
  readonly isRefused: boolean;
  /** The newest value that the page knows of. */
  readonly theirs: Stored | undefined;
  write(value: Uint8Array): void;
  /** Goes back to the stored value. */
  discard(): void;
  save(): void;
  /** Stores the user's value in place of the one that was faster. */
  insist(): void;
  /** Deletes the key if it still has this revision. */
  remove(revision: number): void;
}

const empty = new Uint8Array(0);

/** What the user has typed, until the page has read it back as the stored value. */
function useDraft(storedRevision: number, takeDraft: EditingOptions['takeDraft']) {
  const [draft, setDraft] = useState<Draft | undefined>(() => {
    const value = takeDraft();
    return value && { value, base: storedRevision };
  });
  useEffect(() => {
    // An effect runs late: the user may have begun the next draft.
    if (draft?.isSaved && draft.base <= storedRevision)
      setDraft((now) => (now === draft ? undefined : now));
  }, [draft, storedRevision]);
  const isChanged = draft !== undefined && draft.isSaved === undefined;
  useUnsaved(isChanged);
  const base = draft?.base ?? storedRevision;
  /** The revision of the last save, until the page has read it. */
  const awaited = useRef(0);
  if (storedRevision >= awaited.current) awaited.current = 0;
  const saved = (value: Uint8Array, revision: number): void => {
    awaited.current = revision;
    // What the user has typed during the request stays a draft.
    const whole = { value, base: revision, isSaved: true } as const;
    setDraft((now) => (now?.value === value ? whole : now && { ...now, base: revision }));
  };
  const isOutdated = isChanged && base !== storedRevision && awaited.current === 0;
  return { draft, setDraft, isChanged, isOutdated, base, saved };
}

/** Changes a value only if it is still the one that the user has seen. */
export function useEditing({ name, stored, takeDraft, reload }: EditingOptions): Editing {
  const storedRevision = stored?.revision ?? 0;
  const { draft, setDraft, isChanged, isOutdated, base, saved } = useDraft(
    storedRevision,
    takeDraft,
  );
  const [refusal, setRefusal] = useState<Extract<Outcome, { type: 'changed' }>>();
  const [done, setDone] = useState<Editing['done']>();
  const action = useAction();
  /** The value of a save that may have been stored, although no answer has said so. */
  const sent = useRef<Uint8Array>(undefined);
  const value = draft?.value ?? stored?.value ?? empty;

  const finish = (what: string, outcome: Outcome): void => {
    setDone(outcome.type === 'done' ? { what, ...outcome } : undefined);
    reload();
  };
  const settle = (value: Uint8Array, outcome: Outcome): void => {
    if (outcome.type === 'done') {
      sent.current = undefined;
      saved(value, outcome.revision);
    }
    setRefusal(outcome.type === 'done' ? undefined : outcome);
    finish('Saved as', outcome);
  };
  const saveOver = (revision: number): void =>
    action.run(async () => {
      const earlier = sent.current;
      sent.current = value;
      const outcome = await store(name, value, revision);
      sent.current = earlier;
      settle(value, outcome);
    });
  const theirs = refusal === undefined || isOutdated ? stored : refusal.theirs;
  const isNewer = isOutdated && !action.isWaiting;
  const isOwn = isNewer && stored && sent.current && compareKeys(stored.value, sent.current) === 0;
  const own = isOwn ? sent.current : undefined;
  useEffect(() => {
    const outcome = {
      type: 'done',
      revision: storedRevision,
      traceId: `${storedRevision}`,
    } as const;
    if (own !== undefined) action.run(async () => settle(own, outcome));
  }, [own]);
  return {
    value,
    isChanged,
    action,
    done,
    isBehind: isNewer && own === undefined,
    theirs,
    isRefused: refusal !== undefined && isChanged && own === undefined,
    write: (next) => setDraft({ value: next, base }),
    discard: () => {
      setDraft(undefined);
      setRefusal(undefined);
      sent.current = undefined;
      reload();
    },
    save: () => {
      if (isChanged && !action.isWaiting) saveOver(base);
    },
    insist: () => saveOver(theirs?.revision ?? 0),
    remove: (revision) =>
      action.run(async () => {
        const outcome = await remove(name, revision);
        finish('Deleted at', outcome);
        if (outcome.type === 'done') setDraft(undefined);
        else throw new Error('another client has changed the key meanwhile: nothing was deleted');
      }),
  };
}
