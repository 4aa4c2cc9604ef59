/*
 * Takes the pictures of docs/console.md from a real cluster, while clients use it and its head dies and comes back:
 * node dist/tools/docs/console-pictures.js [--to docs/pictures] [--seconds 60]
 * Look at them before you commit them. Needs Chromium: on the PATH, or named in CHROMIUM.
 */

import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Browser, Page } from 'playwright-core';
import type { KeychainClient } from '../../src/client/client.js';
import { chromiumPath, errorsOf, startChromium } from '../lab/browser/chromium.js';
import { Lab } from '../lab/processes/cluster.js';

const { values: flags } = parseArgs({
  options: {
    to: { type: 'string', default: 'docs/pictures' },
    seconds: { type: 'string', default: '60' },
  },
});
const width = 1_280;
const pause = (seconds: number): Promise<void> =>
  new Promise((resolve) => setTimeout(resolve, seconds * 1_000));

async function fill(client: KeychainClient): Promise<void> {
  for (const region of ['ap', 'eu', 'us']) {
    for (const service of ['api', 'mail', 'web']) {
      const settings = { image: `${service}:1.4.2`, port: 8080, replicas: region === 'eu' ? 5 : 3 };
      await client.put(`services/${region}/${service}`, JSON.stringify(settings));
    }
  }
  for (const image of ['web:1.4.3', 'web:1.5.0'])
    await client.put('services/eu/web', JSON.stringify({ image, port: 8080, replicas: 5 }));
  await client.put('greeting', 'hello');
}

/** Some orders and many looks at them, until the signal ends it. */
async function load(client: KeychainClient, signal: AbortSignal): Promise<void> {
  const one = async (number: number): Promise<void> => {
    for (let count = 0; !signal.aborted; count += 1) {
      const key = `orders/${number}/${count % 50}`;
      await client.put(key, `${count}`).catch(() => undefined);
      for (let reads = 0; reads < 3; reads += 1) await client.get(key).catch(() => undefined);
      await pause(0.04 + 0.03 * Math.sin(count / 60 + number));
    }
  };
  await Promise.all([1, 2, 3, 4].map(one));
}

interface Pictures {
  readonly page: Page;
  take(name: string): Promise<void>;
}

async function pictures(browser: Browser, address: string): Promise<Pictures> {
  const page = await browser.newPage({ viewport: { width, height: 600 }, bypassCSP: true });
  const errors = errorsOf(page);
  await page.goto(address);
  return {
    page,
    take: async (name) => {
      const wide = await page.evaluate<number>('document.documentElement.scrollWidth');
      if (wide > width) throw new Error(`${name} is ${wide} pixels wide in a window of ${width}`);
      await page.screenshot({
        path: join(flags.to, `console-${name}-${width}.png`),
        fullPage: true,
        // The archive lies in a temporary folder.
        style: '.archive small { display: none }',
      });
      if (errors.length > 0) throw new Error(errors.join('\n'));
    },
  };
}

/** Opens the same places of the console one after the other. */
async function takeOthers({ page, take }: Pictures, address: string, trace: string): Promise<void> {
  /** Each place, and a text that stands there when all is read. */
  const places = {
    keys: ['#/keys?prefix=services/eu/&key=services/eu/web', 'History'],
    changes: ['#/changes?prefix=services/eu/&span=100000', 'No other change'],
    write: [`#/writes?trace=${trace}`, 'acknowledges it'],
  } as const;
  for (const [name, [place, text]] of Object.entries(places)) {
    await page.goto(`${address}/${place}`);
    await page.getByText(text).first().waitFor();
    await page.getByText('Healthy').waitFor();
    await pause(1);
    await take(name);
  }
}

async function main(path: string): Promise<void> {
  await mkdir(flags.to, { recursive: true });
  const lab = await Lab.start({ servers: 3, hasArchive: true });
  const browser = await startChromium(path);
  const end = new AbortController();
  try {
    const view = await lab.serving(lab.processes.map(({ id }) => id));
    const head = view.members[0]?.id ?? '';
    const left = lab.processes.filter(({ id }) => id !== head);
    const address = `http://${left[0]?.http}`;
    // The page counts the requests to its own server.
    const client = lab.client({ endpoints: [left[0]?.grpc ?? ''] });
    await fill(client);
    const loaded = load(client, end.signal);
    const opened = await pictures(browser, address);
    const part = Number(flags.seconds) / 3;
    await pause(part);
    await lab.kill(head);
    await pause(part);
    await opened.take('loss');
    lab.start(head);
    await lab.serving(lab.processes.map(({ id }) => id));
    await pause(part);
    await opened.take('chain');
    await client.delete('services/eu/mail');
    const written = await fetch(`${address}/v1/keys/greeting`, {
      method: 'PUT',
      body: '{"valueText":"hello again"}',
      headers: { 'x-keychaindb-trace': '1' },
    });
    const trace = written.headers.get('x-keychaindb-trace-id') ?? '';
    await takeOthers(opened, address, trace);
    end.abort();
    await loaded;
  } finally {
    end.abort();
    await browser.close();
    await lab.stop();
  }
}

const path = chromiumPath();
if (path === undefined) {
  process.stderr.write('there is no Chromium: install it, or name it in CHROMIUM\n');
  process.exitCode = 1;
} else await main(path);
