import type { Problem } from '../../api/status/problems.js';
import { report } from './live.js';
import { Command, Message } from './parts.js';

/** An id keeps its case. */
function beginsWithId(message: string, id: string): boolean {
  const ids = [id, ...(report.peek()?.nodes.map((node) => node.id) ?? [])];
  return ids.some((each) => each !== '' && message.startsWith(`${each} `));
}

export function Problems({
  problems,
  title,
}: {
  readonly problems: readonly Problem[];
  readonly title?: string;
}) {
  if (problems.length === 0) return null;
  return (
    <section class="problems">
      <h2>{title ?? 'What to repair'}</h2>
      <ul>
        {problems.map(({ kind, id, message, steps, passing }) => (
          <li key={`${kind} ${id}`} class={passing || title !== undefined ? 'passing' : ''}>
            <p>{beginsWithId(message, id) ? message : <Message text={message} />}</p>
            {steps.map(({ text, command, irreversible }) => (
              <div key={text} class="step">
                <Message text={text} /> {irreversible && <b>This cannot be undone.</b>}
                {command !== '' && <Command text={command} />}
              </div>
            ))}
          </li>
        ))}
      </ul>
    </section>
  );
}
