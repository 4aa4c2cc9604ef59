import { useLayoutEffect, useRef } from 'preact/hooks';

/* What the user has typed and not stored. Every way out of an editor asks here first. */

const drafts = new Set<object>();

addEventListener('beforeunload', (event) => {
  if (drafts.size > 0) event.preventDefault();
});

/** Returns a function that ends the protection at once, for an editor that saves and leaves in one step. */
export function useUnsaved(isUnsaved: boolean): () => void {
  const draft = useRef(undefined);
  const release = (): void => void drafts.delete(draft);
  useLayoutEffect(() => {
    if (isUnsaved) drafts.add(draft);
    return release;
  }, [isUnsaved]);
  return release;
}

/** Asks the user if anything would be lost. */
export function mayDiscard(): boolean {
  return drafts.size === 0 || confirm('Your changes are not saved. Discard them?');
}
