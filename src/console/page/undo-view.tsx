import { useState } from 'preact/hooks';
import type { KeyRange } from '../model/rights.js';
import type { UndoKeys } from '../model/undo-order.js';
import { KeyField, keyIn } from './key-field.js';
import { Alert } from './parts.js';
import { go, place, revisionIn } from './place.js';
import { UndoQuestion } from './undo-question.js';
import { mayDiscard } from './unsaved.js';

/** An undo by prefix, author or namespace. The address has the order, so that other pages can link to a preview. */
export function UndoView({ readable }: { readonly readable: readonly KeyRange[] }) {
  const { fields } = place.value;
  const { prefix = '', namespace = '', etcdPrefix, by = '', to = '' } = fields;
  const keys: UndoKeys = namespace === '' ? { prefix } : { namespace, etcdPrefix };
  // The same order leaves the address as it is.
  const [previews, setPreviews] = useState(0);
  const name = JSON.stringify(fields);
  const fault = faultOf({ prefix, namespace, by, to });
  return (
    <section class="stack" key={name}>
      <h2>Undo changes</h2>
      <OrderForm again={() => setPreviews(previews + 1)} />
      {Object.keys(fields).length === 0 ? (
        <p class="hint">
          Name a past revision, an author, or a deleted namespace of Kubernetes. Nothing is written
          before you confirm the preview.
        </p>
      ) : fault !== '' ? (
        <Alert text={fault} />
      ) : (
        <UndoQuestion
          key={previews}
          keys={keys}
          to={revisionIn(to)}
          by={by === '' ? 'all' : [by]}
          readable={readable}
          close={() => go('undo')}
        />
      )}
    </section>
  );
}

/** '' if the order is whole. */
function faultOf({
  prefix,
  namespace,
  by,
  to,
}: Readonly<Record<'prefix' | 'namespace' | 'by' | 'to', string>>): string {
  if (to !== '' && revisionIn(to) === undefined)
    return `“${to}” is no revision: enter a whole number from 1`;
  if (prefix !== '' && namespace !== '') return 'Enter a prefix or a namespace, not both';
  if (to + by + namespace === '')
    return 'Enter the revision to go back to, an author, or a namespace';
  return '';
}

function OrderForm({ again }: { readonly again: () => void }) {
  const { prefix = '', namespace, etcdPrefix, by, to } = place.value.fields;
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.target as HTMLFormElement);
    const texts = ['by', 'to', 'namespace', 'etcdPrefix'].map((name) => [
      name,
      String(fields.get(name)).trim(),
    ]);
    if (!mayDiscard()) return;
    const order = { prefix: keyIn(fields, 'prefix'), ...Object.fromEntries(texts) };
    again();
    go('undo', order);
  };
  return (
    <form class="filters" onSubmit={submit}>
      <KeyField label="Prefix" name="prefix" initial={prefix} placeholder="All keys" />
      <label>
        Author
        <input name="by" defaultValue={by} placeholder="Everybody" />
      </label>
      <label>
        Back to revision
        <input name="to" defaultValue={to} inputMode="numeric" />
      </label>
      <label>
        Namespace
        <input name="namespace" defaultValue={namespace} placeholder="Of Kubernetes" />
      </label>
      <label>
        Its etcd prefix
        <input name="etcdPrefix" defaultValue={etcdPrefix} placeholder="/registry" />
      </label>
      <button type="submit">Preview</button>
    </form>
  );
}
