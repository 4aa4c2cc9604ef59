import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Licences that allow a bundle under the MIT licence, as long as their texts come with it. */
const allowed = [
  'MIT',
  'ISC',
  '0BSD',
  'BSD-3-Clause',
  'Apache-2.0',
  '(Apache-2.0 AND BSD-3-Clause)',
];

const apacheText = new URL('../../../node_modules/@grpc/grpc-js/LICENSE', import.meta.url);

/**
 * The licences of the packages that a bundle contains. Throws if one has no text, or a licence that nobody has looked at.
 * @param files the sources of the bundle
 */
export function noticesOf(files: readonly string[]): string {
  const folders = new Map<string, string[]>();
  for (const file of files) {
    const folder = /^.*\/?node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0];
    if (folder !== undefined) folders.set(folder, [...(folders.get(folder) ?? []), file]);
  }
  return [...folders]
    .sort(([one], [other]) => (one < other ? -1 : 1))
    .map(([folder, sources]) => noticeOf(folder, sources))
    .join('\n');
}

function noticeOf(folder: string, sources: readonly string[]): string {
  const { name, version, license } = JSON.parse(
    readFileSync(join(folder, 'package.json'), 'utf8'),
  ) as { name: string; version: string; license: string };
  if (!allowed.includes(license)) throw new Error(`${name}: look at its licence, ${license}`);
  const texts = readdirSync(folder, { withFileTypes: true })
    .filter((file) => file.isFile() && /^(licen[cs]e|notice)/i.test(file.name))
    .map((file) => readFileSync(join(folder, file.name), 'utf8').trim());
  const found = texts.length > 0 ? texts : [...new Set(sources.flatMap(headingOf))];
  // This licence names no holder, so one text serves all packages.
  if (found.length === 0 && license === 'Apache-2.0')
    found.push(readFileSync(apacheText, 'utf8').trim());
  if (found.length === 0) throw new Error(`${name} has no text of its licence`);
  return `## ${name} ${version}\n\nLicence: ${license}\n\n${found.join('\n\n')}\n`;
}

/** The licence above the code of a file, if there is one. */
function headingOf(file: string): readonly string[] {
  const heading = /^(\/\/.*\n)+/.exec(readFileSync(file, 'utf8'))?.[0] ?? '';
  return /copyright/i.test(heading) ? [heading.replaceAll(/^\/\/ ?/gm, '').trim()] : [];
}
