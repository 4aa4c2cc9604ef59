import { diffArrays } from 'diff';
import { comparedObjects, pathsOf } from '../../base/kubernetes-object.js';
import type { Step } from './undo.js';

const columnsMax = 120;
/** The search for the shortest difference takes quadratic time. */
const editsMax = 200;
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** The lines that a step removes (`-`) and adds (`+`), cut to what a preview can show. The caller escapes control characters. */
export function differenceOf(
  { present, value }: Pick<Step, 'present' | 'value'>,
  {
    showSecrets = false,
    linesMax = 12,
  }: { readonly showSecrets?: boolean | undefined; readonly linesMax?: number } = {},
): readonly string[] {
  const [old, now] = comparedObjects([present, value], showSecrets);
  const [before, after] = [
    old ? pathsOf(old) : linesOf(present),
    now ? pathsOf(now) : linesOf(value),
  ];
  const whole = [
    { removed: true, value: before },
    { removed: false, value: after },
  ];
  const edits = diffArrays(before, after, { maxEditLength: editsMax })?.filter(
    ({ added, removed }) => added || removed,
  );
  const parts = edits?.length ? edits : whole;
  const cut = old || now ? fieldExcerpt : excerpt;
  const lines = parts
    .flatMap(({ removed, value: texts }, at) => {
      const others = parts[removed ? at + 1 : at - 1]?.value ?? [];
      return texts
        .slice(0, linesMax / 2)
        .map((text, n) => `${removed ? '-' : '+'} ${cut(text, others[n])}`);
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

/** The name of a field of a Kubernetes object stays whole. */
function fieldExcerpt(line: string, other = ''): string {
  const name = /^\S{1,400}: /.exec(line)?.[0] ?? '';
  return (
    name + excerpt(line.slice(name.length), other.startsWith(name) ? other.slice(name.length) : '')
  );
}

/** Of a long line, the part where it begins to differ from its counterpart. */
function excerpt(line: string, other = ''): string {
  let same = 0;
  while (same < line.length && line[same] === other[same]) same += 1;
  const from = same < (columnsMax * 3) / 4 ? 0 : same - columnsMax / 4;
  const to = from + columnsMax;
  return `${from > 0 ? '…' : ''}${line.slice(from, to)}${to < line.length ? '…' : ''}`;
}
