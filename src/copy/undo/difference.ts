import { diffArrays } from 'diff';
import type { Step } from './undo.js';

const linesMax = 12;
const columnsMax = 120;
/** The search for the shortest difference takes quadratic time. */
const editsMax = 200;
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** The lines that a step removes (`-`) and adds (`+`), cut to what a preview can show. The caller escapes control characters. */
export function differenceOf({
  present,
  value,
}: Pick<Step, 'present' | 'value'>): readonly string[] {
  const [before, after] = [linesOf(present), linesOf(value)];
  const whole = [
    { removed: true, value: before },
    { removed: false, value: after },
  ];
  const edits = diffArrays(before, after, { maxEditLength: editsMax })?.filter(
    ({ added, removed }) => added || removed,
  );
  const parts = edits?.length ? edits : whole;
  const lines = parts
    .flatMap(({ removed, value: texts }, at) => {
      const others = parts[removed ? at + 1 : at - 1]?.value ?? [];
      return texts
        .slice(0, linesMax / 2)
        .map((text, n) => `${removed ? '-' : '+'} ${excerpt(text, others[n])}`);
    })
    .slice(0, linesMax);
  const more = parts.reduce((sum, part) => sum + part.value.length, 0) - lines.length;
  return more > 0 ? [...lines, `… and ${more} more`] : lines;
}

function linesOf(value: Uint8Array | undefined): string[] {
  if (value === undefined) return [];
  const binary = [`(binary, ${value.length} bytes)`];
  try {
    return value.includes(0) ? binary : utf8.decode(value).split('\n');
  } catch {
    return binary;
  }
}

/** Of a long line, the part where it begins to differ from its counterpart. */
function excerpt(line: string, other = ''): string {
  let same = 0;
  while (same < line.length && line[same] === other[same]) same += 1;
  const from = same < (columnsMax * 3) / 4 ? 0 : same - columnsMax / 4;
  const to = from + columnsMax;
  return `${from > 0 ? '…' : ''}${line.slice(from, to)}${to < line.length ? '…' : ''}`;
}
