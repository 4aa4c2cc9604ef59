import { authorText } from '../../base/author-text.js';
import { useAsked } from './asked.js';
import { historyOf } from './stored.js';

/** The author of the newest version of a key. Servers tell it to root alone, and forget it at a compaction. */
export function ClientOfKey({ name }: { readonly name: string }) {
  const { answer, isWaiting } = useAsked(
    async (signal) => (await historyOf(name, { limit: 1, signal })).versions[0]?.author,
    [name],
  );
  if (isWaiting) return <span class="client">…</span>;
  if (answer !== undefined) return <span class="client">{authorText(answer)}</span>;
  return (
    <span class="client" title="Only root sees authors, and only until their writes are compacted">
      an unknown client
    </span>
  );
}
