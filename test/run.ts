/*
 * Runs every built test file and ends on the line "N passed, N failed": npm test [-- PART OF A NAME…]. Each file is a
 * process of its own that speaks TAP; a file that ends without its plan, or too late, has failed.
 *
 * Files that start clusters of real processes mostly wait, and the clocks of their clusters are real: they run one at a
 * time. All other files compute: they run beside them, at a lower priority, so that no heartbeat is late because of them.
 */
import { spawn } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { availableParallelism, setPriority } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Parser } from 'tap-parser';

const root = fileURLToPath(new URL('.', import.meta.url));
const only = process.argv.slice(2);
/** On a busy machine the longest files take several times their usual time. */
const fileMs = 900_000;
/** The lowest priority, the same as for `log dump --follow`: the two share the time that clusters leave. */
const niceness = 19;
/** The longest files begin first, so that no core is idle at the end. */
const long = /^(sim|search|log-tools)\//;

interface Outcome {
  readonly passed: number;
  readonly failed: number;
}

function filesIn(dir: string): readonly string[] {
  return readdirSync(dir, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.test.js'))
    .filter((file) => only.length === 0 || only.some((part) => file.includes(part)))
    .sort((a, b) => Number(long.test(b)) - Number(long.test(a)) || (a < b ? -1 : 1));
}

function startsCluster(file: string): boolean {
  return /\b(Lab|Containers)\.start\(/.test(readFileSync(join(root, file), 'utf8'));
}

function runFile(file: string, isNice: boolean): Promise<Outcome> {
  const started = performance.now();
  return new Promise((resolve) => {
    const child = spawn(process.execPath, ['--enable-source-maps', join(root, file)], {
      env: { ...process.env, TAP_TIMEOUT: `${fileMs / 1_000}` },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    if (isNice && child.pid !== undefined) setPriority(child.pid, niceness);
    const timer = setTimeout(() => child.kill('SIGKILL'), fileMs);
    let passed = 0;
    let failed = 0;
    let output = '';
    const parser = new Parser();
    const count = (of: Parser): void => {
      of.on('child', count);
      of.on('assert', (result: { ok: boolean; name: string }) => {
        const isSubtest = /# time=/.test(result.name);
        if (isSubtest) return;
        if (result.ok) passed += 1;
        else failed += 1;
      });
    };
    count(parser);
    let isOk = false;
    parser.on('complete', (results: { ok: boolean }) => {
      isOk = results.ok;
    });
    child.stdout.on('data', (chunk: Buffer) => {
      output += chunk.toString();
      parser.write(chunk.toString());
    });
    child.stderr.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
    child.on('close', (code) => {
      clearTimeout(timer);
      parser.end();
      if ((code !== 0 || !isOk) && failed === 0) failed = 1;
      const seconds = ((performance.now() - started) / 1_000).toFixed(1);
      process.stdout.write(`${file}: ${passed} passed, ${failed} failed (${seconds} s)\n`);
      if (failed > 0) process.stdout.write(`${output}\n`);
      resolve({ passed, failed });
    });
  });
}

async function runAll(
  files: readonly string[],
  { jobs, isNice }: { readonly jobs: number; readonly isNice: boolean },
): Promise<readonly Outcome[]> {
  const waiting = [...files];
  const outcomes: Outcome[] = [];
  const work = async (): Promise<void> => {
    for (let file = waiting.shift(); file !== undefined; file = waiting.shift()) {
      outcomes.push(await runFile(file, isNice));
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  return outcomes;
}

const files = filesIn(root);
const outcomes = (
  await Promise.all([
    runAll(files.filter(startsCluster), { jobs: 1, isNice: false }),
    runAll(
      files.filter((file) => !startsCluster(file)),
      { jobs: availableParallelism(), isNice: true },
    ),
  ])
).flat();
const passed = outcomes.reduce((sum, outcome) => sum + outcome.passed, 0);
const failed = outcomes.reduce((sum, outcome) => sum + outcome.failed, 0);
process.stdout.write(`${passed} passed, ${failed} failed\n`);
process.exitCode = failed === 0 && passed > 0 ? 0 : 1;
