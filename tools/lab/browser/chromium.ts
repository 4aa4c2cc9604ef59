import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { type Browser, chromium, type Page } from 'playwright-core';

const names = ['chromium', 'chromium-browser', 'google-chrome', 'google-chrome-stable'];

/** The program of `CHROMIUM`, or one of the PATH; undefined: there is none. */
export function chromiumPath(): string | undefined {
  const folders = (process.env['PATH'] ?? '').split(delimiter);
  const found = names.flatMap((name) => folders.map((folder) => join(folder, name)));
  return [process.env['CHROMIUM'] ?? '', ...found].find((path) => path !== '' && existsSync(path));
}

/** A browser that asks nobody but the pages that it opens. */
export function startChromium(executablePath: string): Promise<Browser> {
  const quiet = ['gpu', 'quic', 'background-networking', 'component-update', 'sync'];
  // As root Chromium starts without its sandbox only.
  const sandbox = process.getuid?.() === 0 ? ['--no-sandbox'] : [];
  const args = [...quiet.map((name) => `--disable-${name}`), '--no-first-run', ...sandbox];
  return chromium.launch({ executablePath, args });
}

/** Errors of a page and of its scripts, as they come. Answers of a cluster that is electing a leader are none. */
export function errorsOf(page: Page): readonly string[] {
  const errors: string[] = [];
  page.on('pageerror', ({ message }) => errors.push(message));
  page.on('console', (message) => {
    const isElection = message.text().includes('status of 503');
    // A page that shows a lease may ask for it once more just after it has ended.
    const isLeaseOver =
      message.text().includes('status of 404') && message.location().url.includes('/v1/leases/');
    if (message.type() === 'error' && !isElection && !isLeaseOver)
      errors.push(`${message.text()} ${message.location().url}`);
  });
  return errors;
}
