import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';

interface Props {
  /** The label of the button that goes ahead. */
  readonly action: string;
  /** What would be lost. */
  readonly children: ComponentChildren;
  readonly isWaiting: boolean;
  readonly confirm: () => void;
  readonly cancel: () => void;
}

/** Asks before data is deleted or overwritten. The focus starts on Cancel, so that a second Enter changes nothing. */
export function Question({ action, children, isWaiting, confirm, cancel }: Props) {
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
