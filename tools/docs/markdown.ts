/** A table without padding, so that a changed cell changes one line. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;
  return [line(head), `|${head.map(() => '-').join('|')}|`, ...rows.map(line)].join('\n');
}

export function code(text: string): string {
  return text === '' ? '' : `\`${text}\``;
}

/** Text from the source code on one line. The names of the manual's pages in it become links. */
export function prose(text: string): string {
  return text
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/\bdocs\/([\w/-]+)\.md(#[\w-]+)?/g, '[$1](../$1.md$2)')
    .trim();
}

export function page(title: string, source: string, blocks: readonly string[]): string {
  const notice = `<!-- \`npm run docs\` generates this from ${source}. -->`;
  return `${[notice, `# ${title}`, ...blocks].join('\n\n')}\n`;
}
