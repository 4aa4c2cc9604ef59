import { useState } from 'preact/hooks';
import { typedKey } from '../model/key-text.js';

interface Props {
  readonly label: string;
  readonly name: string;
  /** As `keyText` writes it. */
  readonly initial?: string;
  readonly placeholder?: string;
  readonly isRequired?: boolean;
}

/** A field of a form for a key or prefix. A backslash stands for itself, unless the user asks for escapes. Read it with `keyIn`. */
export function KeyField({ label, name, initial = '', placeholder, isRequired = false }: Props) {
  const [hasBackslash, setHasBackslash] = useState(initial.includes('\\'));
  return (
    <div class="key-field">
      <label>
        {label}
        <input
          name={name}
          defaultValue={initial}
          placeholder={placeholder}
          required={isRequired}
          autocomplete="off"
          spellcheck={false}
          onInput={({ currentTarget }) => setHasBackslash(currentTarget.value.includes('\\'))}
        />
      </label>
      {hasBackslash && (
        <label class="check hint">
          <input type="checkbox" name={`${name}-escapes`} defaultChecked={initial.includes('\\')} />
          <span>
            Read <code>\xNN</code> as a byte, and <code>\\</code> as one backslash
          </span>
        </label>
      )}
    </div>
  );
}

export function keyIn(fields: FormData, name: string): string {
  return typedKey(String(fields.get(name)), { hasEscapes: fields.has(`${name}-escapes`) });
}
