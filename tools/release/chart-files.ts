import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parse } from 'yaml';

export const packaging = fileURLToPath(new URL('../../../packaging', import.meta.url));
const read = (file: string): string => readFileSync(join(packaging, file), 'utf8');

/** The chart's copies of monitoring/, by their paths in packaging/. A chart reads only its own folder, and npm packs no links. */
export function monitoringFiles(): Readonly<Record<string, string>> {
  const compact = (file: string): string =>
    `${JSON.stringify(parse(read(`../monitoring/${file}`)))}\n`;
  return {
    'helm/files/alerts.json': compact('prometheus/alerts.yml'),
    'helm/files/dashboard.json': compact('grafana/keychaindb.json'),
  };
}

/** The content of kubernetes/keychaindb.yaml. It begins with the comments of its values. */
export function manifest(helm = 'helm'): string {
  const values = 'kubernetes/values.yaml';
  const words = ['template', 'keychaindb', './helm', '--no-hooks', `--values=${values}`];
  const rendered = execFileSync(helm, words, { cwd: packaging, encoding: 'utf8' });
  return read(values).replace(/^[^#].*\n/gm, '') + rendered.replace(/^(# Source: .*)?\n/gm, '');
}
