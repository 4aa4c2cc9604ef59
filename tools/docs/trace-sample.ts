/*
 * Writes to a chain of five through HTTP, with a caller's traceparent, and prints the trace as `keychaindb trace` draws
 * it: the example of docs/monitoring.md.
 * node dist/tools/docs/trace-sample.js [--jaeger http://127.0.0.1:16686]
 * With --jaeger it also takes docs/pictures/jaeger-write.png from the page of that Jaeger. This needs Chromium.
 */
import { execFileSync } from 'node:child_process';
import { parseArgs } from 'node:util';
import { chromiumPath, startChromium } from '../lab/browser/chromium.js';
import { Lab, main } from '../lab/processes/cluster.js';

/** Gives the page the trace as a file, so that this Jaeger needs no collector. */
async function takePicture(jaeger: string, buffer: Buffer): Promise<void> {
  const path = chromiumPath();
  if (path === undefined) throw new Error('a picture needs Chromium: on the PATH, or in CHROMIUM');
  const browser = await startChromium(path);
  try {
    const page = await browser.newPage({ viewport: { width: 1_600, height: 1_010 } });
    await page.goto(`${jaeger}/search`);
    await page.getByRole('tab', { name: /JSON File|Upload/ }).click();
    const file = { name: 'trace.json', mimeType: 'application/json', buffer };
    await page.locator('input[type=file]').setInputFiles(file);
    await page.getByText('26 Spans').click();
    // The names of the last hops need a wider column.
    await page.locator('[class*="Resizer--dragger"]').hover();
    await page.mouse.down();
    await page.mouse.move(620, 20, { steps: 4 });
    await page.mouse.up();
    // The font of these icons comes from the internet.
    const style = '.anticon { visibility: hidden }';
    await page.screenshot({ path: 'docs/pictures/jaeger-write.png', style });
  } finally {
    await browser.close();
  }
}

const { jaeger } = parseArgs({ options: { jaeger: { type: 'string' } } }).values;
const traceId = '0af7651916cd43dd8448eb211c80319c';
const lab = await Lab.start({ servers: 5 });
try {
  const [proxy] = lab.of('proxy');
  const put = async (headers: Readonly<Record<string, string>>): Promise<void> => {
    const response = await fetch(`http://${proxy?.http}/v1/keys/greeting`, {
      method: 'PUT',
      headers: { 'content-type': 'application/octet-stream', ...headers },
      body: 'hello',
    });
    await response.arrayBuffer();
  };
  // Code that runs for the first time is slower than ever after.
  for (let n = 0; n < 200; n += 1) await put({});
  await put({ traceparent: `00-${traceId}-b7ad6b7169203331-01` });
  const args = [main, 'trace', '--endpoints', proxy?.grpc ?? '', traceId];
  const drawn = (): string => execFileSync(process.execPath, args).toString();
  let text = drawn();
  for (let n = 0; n < 20 && !text.includes('26 spans'); n += 1) text = drawn();
  process.stdout.write(text);
  if (jaeger !== undefined) {
    await takePicture(jaeger, execFileSync(process.execPath, [...args, '-o', 'json']));
  }
} finally {
  await lab.stop();
}
