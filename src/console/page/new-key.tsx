import { useState } from 'preact/hooks';
import { useAction } from './asked.js';
import { KeyField, keyIn } from './key-field.js';
import { ErrorNote } from './panel.js';
import { goToKeys } from './place.js';
import { create } from './stored.js';
import { useUnsaved } from './unsaved.js';
import { FormatButton } from './value-editor.js';
import { UploadButton, Value } from './value-view.js';

export function NewKey({ prefix }: { readonly prefix: string }) {
  const [value, setValue] = useState<Uint8Array>(new Uint8Array(0));
  const [taken, setTaken] = useState('');
  const [isTyped, setTyped] = useState(false);
  const release = useUnsaved(isTyped || value.length > 0);
  const action = useAction();
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.target as HTMLFormElement);
    const key = keyIn(fields, 'key');
    action.run(async () => {
      const { type } = await create(key, value, Number(fields.get('seconds')) || undefined);
      if (type !== 'done') return setTaken(key);
      release();
      goToKeys({ key });
    });
  };
  return (
    <form
      class="panel editor"
      onSubmit={submit}
      onInput={() => setTyped(true)}
      onKeyDown={({ key, ctrlKey, metaKey, currentTarget }) => {
        if (key === 'Enter' && (ctrlKey || metaKey) && !action.isWaiting)
          currentTarget.requestSubmit();
      }}
    >
      <h2>New key</h2>
      <KeyField label="Key" name="key" initial={prefix} isRequired />
      <div class="field">
        Value
        <Value value={value} onChange={setValue} />
      </div>
      <label>
        TTL in seconds
        <input name="seconds" type="number" min="1" placeholder="None" class="short" />
      </label>
      {taken !== '' && (
        <p class="note" role="alert">
          The key <code>{taken}</code> exists already: nothing was changed.{' '}
          <button type="button" class="quiet" onClick={() => goToKeys({ key: taken })}>
            Open it
          </button>
        </p>
      )}
      <ErrorNote error={action.error} />
      <div class="buttons">
        <button type="submit" class="main" disabled={action.isWaiting}>
          Create
        </button>
        <button type="button" onClick={() => goToKeys({ key: '' })}>
          Cancel
        </button>
        <FormatButton value={value} onChange={setValue} />
        <span class="end">
          <UploadButton replacesDraft={value.length > 0} action={action} onChange={setValue} />
        </span>
      </div>
    </form>
  );
}
