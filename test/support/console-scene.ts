/* A reader of the console in Chromium, beside a cluster of real servers. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import type { BrowserContextOptions, Locator, Page } from 'playwright-core';
import type { Test } from 'tap';
import type { KeychainClient } from '../../src/client/client.js';
import { until } from '../../tools/lab/base/until.js';
import { chromiumPath, errorsOf, startChromium } from '../../tools/lab/browser/chromium.js';
import type { Lab } from '../../tools/lab/processes/cluster.js';

const path = chromiumPath();

/** The options of a test that opens a browser. tap writes into them, so each test needs its own. */
export function inBrowser(): { readonly skip: string | false; readonly timeout: number } {
  const skip = path === undefined && 'there is no Chromium: install it, or name it in CHROMIUM';
  return { skip, timeout: 900_000 };
}

export interface Scene {
  readonly lab: Lab;
  readonly page: Page;
  /** A client of the page's own server. */
  readonly client: KeychainClient;
  readonly errors: readonly string[];
  /** Goes to a place of the console, such as `keys?key=a`, without loading the page again. */
  open(place: string): Promise<unknown>;
  see(text: string | RegExp): Promise<void>;
  click(button: string): Promise<void>;
  /** The value of a key as text; undefined: there is no such key. */
  stored(key: string): Promise<string | undefined>;
}

const desktop = { width: 1_280, height: 800 };
const phone = { width: 390, height: 800 };

/** Opens the console of one server. */
export async function sceneAt(
  t: Test,
  lab: Lab,
  id: string,
  options: BrowserContextOptions = {},
): Promise<Scene> {
  const browser = await startChromium(path ?? '');
  t.teardown(() => browser.close());
  const page = await browser.newPage({ viewport: desktop, ...options });
  page.setDefaultTimeout(40_000);
  const errors = errorsOf(page);
  const origin = lab.urlOf(lab.named(id).http);
  const client = lab.client({ endpoints: [lab.named(id).grpc], timeoutMs: 30_000 });
  await page.goto(origin);
  return {
    lab,
    page,
    client,
    errors,
    open: (place) => page.goto(`${origin}/#/${place}`),
    see: (text) => page.getByText(text).filter({ visible: true }).first().waitFor(),
    click: (name) => page.getByRole('button', { name }).first().click(),
    stored: async (key) => {
      const found = await client.get(key);
      return found && Buffer.from(found.value).toString();
    },
  };
}

export async function logIn({ page, click }: Scene, user: string, password: string): Promise<void> {
  await page.getByLabel('User', { exact: true }).fill(user);
  await page.getByLabel('Password').fill(password);
  await click('Log in');
  await page.getByLabel('Password').waitFor({ state: 'detached' });
}

export function panels(page: Page, state: 'loading' | 'current' | 'stale' | 'failed'): Locator {
  return page.locator(`[data-state="${state}"]`);
}

const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** Serious faults that axe finds: missing names, weak contrast, and others. */
export async function barriersIn(page: Page): Promise<readonly string[]> {
  await page.evaluate(axe);
  return page.evaluate(
    `axe.run().then(({ violations }) => violations
      .filter(({ impact }) => impact === 'serious' || impact === 'critical')
      .map(({ id, nodes }) => id + ': ' + nodes.map(({ html }) => html).join(' ')))`,
  );
}

/** The page fits a phone and a desktop. With SCREENSHOTS=DIR both are saved for a look. */
export async function fits(t: Test, page: Page, name: string): Promise<void> {
  const dir = process.env['SCREENSHOTS'];
  for (const size of [phone, desktop]) {
    await page.setViewportSize(size);
    // A drawing follows its container a frame later.
    const isWithin = `document.documentElement.scrollWidth === ${size.width}`;
    await t.resolves(
      until(name, async () => (await page.evaluate(isWithin)) === true, 10_000),
      `${name} fits ${size.width} pixels`,
    );
    if (dir === undefined) continue;
    await page.screenshot({ path: `${dir}/${name}-${size.width}.png`, fullPage: true });
  }
}

/** Opens every page. Each must settle, fit a phone, and have one login form at most. Resolves with their texts. */
export async function tour(
  t: Test,
  { page, open }: Scene,
  name: string,
  fields: Readonly<Record<string, string>> = {},
): Promise<ReadonlyMap<string, string>> {
  const texts = new Map<string, string>();
  const titles = await page
    .getByRole('navigation', { name: 'Views' })
    .getByRole('link')
    .allInnerTexts();
  for (const title of titles) {
    const view = title.toLowerCase();
    await open(`${view}?${fields[view] ?? ''}`);
    await page.getByRole('heading', { level: 1, name: title }).waitFor({ state: 'attached' });
    await until(`${view} settles`, async () => (await panels(page, 'loading').count()) === 0);
    await fits(t, page, `${name}-${view}`);
    t.ok((await page.locator('form.login').count()) <= 1, `${view} has one login form at most`);
    texts.set(view, await page.locator('main').innerText());
  }
  return texts;
}
