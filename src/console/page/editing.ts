import { useEffect, useState } from 'preact/hooks';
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
  /** Another client was faster: nothing was stored. */
  readonly conflict: { readonly seen: number; readonly theirs: Stored | undefined } | undefined;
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

/** Changes a value only if it is still the one that the user has seen. */
export function useEditing({ name, stored, takeDraft, reload }: EditingOptions): Editing {
  const storedRevision = stored?.revision ?? 0;
  const [draft, setDraft] = useState<Draft | undefined>(() => {
    const value = takeDraft();
    return value && { value, base: storedRevision };
  });
  const [conflict, setConflict] = useState<Editing['conflict']>();
  const [done, setDone] = useState<Editing['done']>();
  const action = useAction();
  useEffect(() => {
    // An effect runs late: the user may have begun the next draft.
    if (draft?.isSaved && draft.base <= storedRevision)
      setDraft((now) => (now === draft ? undefined : now));
  }, [draft, storedRevision]);

  const isChanged = draft !== undefined && draft.isSaved === undefined;
  useUnsaved(isChanged);
  const base = draft?.base ?? storedRevision;
  const value = draft?.value ?? stored?.value ?? empty;

  const finish = (what: string, outcome: Outcome): void => {
    setDone(outcome.type === 'done' ? { what, ...outcome } : undefined);
    reload();
  };
  const saveOver = (revision: number): void =>
    action.run(async () => {
      const outcome = await store(name, value, revision);
      setConflict(outcome.type === 'done' ? undefined : { seen: base, theirs: outcome.theirs });
      if (outcome.type === 'done') {
        const saved = { value, base: outcome.revision, isSaved: true } as const;
        // What the user has typed during the request stays a draft.
        setDraft((now) => (now?.value === value ? saved : now && { ...now, base: saved.base }));
      }
      finish('Saved as', outcome);
    });
  return {
    value,
    isChanged,
    action,
    done,
    conflict,
    isBehind: isChanged && base !== storedRevision,
    write: (next) => setDraft({ value: next, base }),
    discard: () => {
      setDraft(undefined);
      setConflict(undefined);
      reload();
    },
    save: () => {
      if (isChanged && !action.isWaiting) saveOver(base);
    },
    insist: () => saveOver(conflict?.theirs?.revision ?? 0),
    remove: (revision) =>
      action.run(async () => {
        const outcome = await remove(name, revision);
        finish('Deleted at', outcome);
        if (outcome.type === 'done') setDraft(undefined);
        else throw new Error('another client has changed the key meanwhile: nothing was deleted');
      }),
  };
}
