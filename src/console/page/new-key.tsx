import { useState } from 'preact/hooks';
import { useAction } from './asked.js';
import { ErrorNote } from './login.js';
import { goToKeys } from './place.js';
import { create } from './stored.js';
import { FormatButton } from './value-editor.js';
import { UploadButton, Value } from './value-view.js';

export function NewKey({ prefix }: { readonly prefix: string }) {
  const [value, setValue] = useState<Uint8Array>(new Uint8Array(0));
  const [taken, setTaken] = useState('');
  const action = useAction();
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.target as HTMLFormElement);
    const key = String(fields.get('key'));
    action.run(async () => {
      const { type } = await create(key, value, Number(fields.get('seconds')) || undefined);
      if (type === 'done') goToKeys({ key });
      else setTaken(key);
    });
  };
  return (
    <form class="panel editor" onSubmit={submit}>
      <h2>New key</h2>
      <label>
        Key
        <input name="key" defaultValue={prefix} required autocomplete="off" spellcheck={false} />
      </label>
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
          The key {taken} exists already: nothing was changed.{' '}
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
          <UploadButton action={action} onChange={setValue} />
        </span>
      </div>
    </form>
  );
}
