import type { KeyRange } from '../model/rights.js';
import type { UndoKeys } from '../model/undo-order.js';
import { KeyField, keyIn } from './key-field.js';
import { Alert } from './parts.js';
import { go, place, revisionIn } from './place.js';
import { UndoQuestion } from './undo-question.js';

/** An undo by prefix, author or namespace. The address has the order, so that other pages can link to a preview. */
export function UndoView({ readable }: { readonly readable: readonly KeyRange[] }) {
  const { fields } = place.value;
  const { prefix = '', namespace = '', etcdPrefix, by = '', to = '' } = fields;
  const keys: UndoKeys = namespace === '' ? { prefix } : { namespace, etcdPrefix };
  const name = JSON.stringify(fields);
  const fault = faultOf({ prefix, namespace, by, to });
  return (
    <section class="stack" key={name}>
      <h2>Undo changes</h2>
      <OrderForm />
      {Object.keys(fields).length === 0 ? (
        <p class="hint">
          Name a past revision, an author, or a deleted namespace of Kubernetes. Nothing is written
          before you confirm the preview.
        </p>
      ) : fault !== '' ? (
        <Alert text={fault} />
      ) : (
        <UndoQuestion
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
  if (prefix !== '' && namespace !== '') return 'enter a prefix or a namespace, not both';
  if (to + by + namespace === '')
    return 'enter the revision to go back to, an author, or a namespace';
  return '';
}

function OrderForm() {
  const { prefix = '', namespace, etcdPrefix, by, to } = place.value.fields;
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.target as HTMLFormElement);
    const texts = ['by', 'to', 'namespace', 'etcdPrefix'].map((name) => [
      name,
      String(fields.get(name)).trim(),
    ]);
    go('undo', { prefix: keyIn(fields, 'prefix'), ...Object.fromEntries(texts) });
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
