import type { Problem } from '../../api/status/problems.js';
import { Command, Message, Sentence } from './parts.js';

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
            <p>
              <Message text={message} />
            </p>
            {steps.map(({ text, command, irreversible }) => (
              <div key={text} class="step">
                <Sentence text={text} /> {irreversible && <b>This cannot be undone.</b>}
                {command !== '' && <Command text={command} />}
              </div>
            ))}
          </li>
        ))}
      </ul>
    </section>
  );
}
