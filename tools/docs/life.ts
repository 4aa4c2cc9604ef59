import { type PhaseName, type Transition, transitions } from '../../src/server/life.js';

export const architecturePage = new URL('../../../docs/architecture.md', import.meta.url);

const nameOf = (phase: PhaseName): string => phase.replace(/[A-Z]/g, ' $&').toUpperCase();

/** The transitions of a server's life, grouped by the phases that they leave. */
export function lifeDiagram(): string {
  const groups = new Map<string, string[]>();
  for (const [why, [from, , to]] of Object.entries<Transition>(transitions)) {
    const phases = from.map(nameOf).join(', ');
    groups.set(phases, [...(groups.get(phases) ?? []), `${nameOf(to).padEnd(12)}${why}`]);
  }
  const lines = [...groups].flatMap(([phases, arrows]) => [
    phases,
    ...arrows.map((arrow, at) => `  ${at === arrows.length - 1 ? '└' : '├'}─► ${arrow}`),
  ]);
  return lines.join('\n');
}

/** Replaces the diagram in the text of docs/architecture.md. */
export function withLifeDiagram(page: string): string {
  const present = /^INSPECTING\n[^`]*?(?=\n```)/m;
  if (!present.test(page))
    throw new Error("docs/architecture.md has no diagram of a server's life");
  return page.replace(present, lifeDiagram);
}
