/*
 * Runs test files and ends on the line "N passed, N failed", which counts test cases:
 *
 *   node dist/test/run.js [--suite quick|default|gate|long] [--group GROUP]… [--list] [--allow-skips TEXT,…] [PART OF A NAME…]
 *
 * Names select from all suites, and --group selects a group of test/long/groups.ts. --list only names the files.
 * With --allow-skips a skipped test fails, unless its reason contains one of the texts.
 * The variables TEST_SUITE and ALLOW_SKIPS stand for these flags under `npm cit`, which passes no arguments on.
 * Each file is a process of its own that speaks TAP; a file that ends without its plan, or too late, has failed.
 * The unit tests of a folder share one process, unless they are run by name.
 *
 * Files that start clusters of real processes mostly wait, and the clocks of their clusters are real: they run one at a
 * time, or --jobs N. All other files compute: they run beside them, at a lower priority, so that no heartbeat is late because of them.
 */
import { spawn } from 'node:child_process';
import { availableParallelism, setPriority } from 'node:os';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { Parser } from 'tap-parser';
import { type Cases, countCases, summaryOf } from './cases.js';
import {
  allFiles,
  batchesOf,
  filesOf,
  filesOfGroup,
  isSimulated,
  isUnitTest,
  type Suite,
  startsCluster,
} from './suites.js';

const { values, positionals: names } = parseArgs({
  options: {
    suite: { type: 'string' },
    group: { type: 'string', multiple: true },
    jobs: { type: 'string' },
    list: { type: 'boolean' },
    'allow-skips': { type: 'string' },
  },
  allowPositionals: true,
});
const allowedSkips = (values['allow-skips'] ?? process.env['ALLOW_SKIPS'])
  ?.split(',')
  .filter((text) => text !== '');
/** On a busy machine the longest files take several times their usual time. Simulations get only the time that clusters leave. */
function limitMsOf(file: string): number {
  if (isSimulated(file)) return 3_600_000;
  return /^long\/|^ci\/(releases|short-rounds)$/.test(file) ? 1_800_000 : 900_000;
}
/**
 * Simulations have no real clock, and run at the lowest priority, like `log dump --follow`. Other files have real deadlines:
 * at that priority a busy cluster would stop them for half a second at a time.
 */
const nicenessOf = (file: string): number => (isSimulated(file) ? 19 : 10);
/** Source maps and tap's async hooks help to find a fault, and cost much time. So only files that are run by name have them. */
const nodeFlags =
  names.length === 0
    ? [`--import=${import.meta.resolve('./without-async-hooks.js')}`]
    : ['--enable-source-maps'];

const print = (line: string): boolean => process.stdout.write(`${line}\n`);

function jobsOf(text = '1'): number {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`--jobs needs a positive number, not "${text}"`);
  return Number(text);
}

/** Tests call servers with stock clients, such as grpc-js and curl, which take a proxy from the environment. */
const unproxied = [
  'localhost,127.0.0.1,127.0.0.0/8,::1',
  process.env['no_proxy'] ?? process.env['NO_PROXY'],
]
  .filter(Boolean)
  .join();

async function runFile(file: string): Promise<Cases> {
  const started = performance.now();
  const fileMs = limitMsOf(file);
  const batch = batches.get(file);
  const built = fileURLToPath(new URL(batch ? 'batch.js' : `${file}.test.js`, import.meta.url));
  const child = spawn(process.execPath, [...nodeFlags, built, ...(batch ?? [])], {
    env: { ...process.env, no_proxy: unproxied, TAP_TIMEOUT: `${fileMs / 1_000}` },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  if (!startsCluster(file) && child.pid !== undefined) setPriority(child.pid, nicenessOf(file));
  const timer = setTimeout(() => {
    child.kill('SIGKILL');
    // A program that the file has started may hold the pipes open.
    child.stdout.destroy();
    child.stderr.destroy();
  }, fileMs);
  const parser = new Parser();
  const outcome = countCases(parser);
  let output = '';
  child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
    output += chunk;
    parser.write(chunk);
  });
  child.stderr.setEncoding('utf8').on('data', (chunk: string) => {
    output += chunk;
  });
  const code = await new Promise((resolve) => child.on('close', resolve));
  clearTimeout(timer);
  parser.end();
  const didNothing = outcome.passed + outcome.skipped.length === 0;
  if (code !== 0 || !parser.ok || didNothing) outcome.failed ||= 1;
  const seconds = ((performance.now() - started) / 1_000).toFixed(1);
  print(`${file}: ${summaryOf(outcome)} (${seconds} s)`);
  if (outcome.failed > 0) print(output);
  return outcome;
}

/** Runs one file after the other, until these queues are empty. Several lanes may share a queue. */
async function lane(...queues: readonly string[][]): Promise<readonly Cases[]> {
  const outcomes: Cases[] = [];
  for (const queue of queues)
    for (let file = queue.shift(); file !== undefined; file = queue.shift())
      outcomes.push(await runFile(file));
  return outcomes;
}

function selected(): readonly string[] {
  const ofSuite = filesOf((values.suite ?? process.env['TEST_SUITE'] ?? 'default') as Suite);
  const named = names.flatMap((name) => {
    const found = allFiles().filter((file) => `${file}.test.js`.includes(name));
    if (found.length === 0) throw new Error(`no test file has "${name}" in its name`);
    return found;
  });
  const chosen = new Set([...(values.group ?? []).flatMap(filesOfGroup), ...named]);
  return chosen.size === 0 ? ofSuite : [...chosen];
}

const files = selected();
if (values.list) {
  print(files.join('\n'));
  process.exit(0);
}
const clusters = files.filter(startsCluster);
const batches = batchesOf(names.length === 0 ? files.filter(isUnitTest) : []);
const batched = [...batches.values()].flat();
const simulations = files.filter(isSimulated);
const others = [
  ...batches.keys(),
  ...files.filter((file) => ![...clusters, ...batched, ...simulations].includes(file)),
];
const outcomes = (
  await Promise.all([
    ...Array.from({ length: jobsOf(values.jobs) }, () => lane(clusters)),
    ...Array.from({ length: availableParallelism() }, () => lane(others, simulations)),
    // It uses the time in which the other files wait.
    lane(simulations),
  ])
).flat();
const skipped = outcomes.flatMap((outcome) => outcome.skipped);
const forbidden = skipped.filter((why) => allowedSkips?.every((text) => !why.includes(text)));
const passed = outcomes.reduce((sum, outcome) => sum + outcome.passed, 0);
const failed = outcomes.reduce((sum, outcome) => sum + outcome.failed, forbidden.length);
if (skipped.length > 0) print(`skipped: ${[...new Set(skipped)].join('; ')}`);
for (const why of new Set(forbidden)) print(`not ok: this skip is not allowed: ${why}`);
print(summaryOf({ passed, failed, skipped }));
process.exitCode = failed === 0 && passed > 0 ? 0 : 1;
