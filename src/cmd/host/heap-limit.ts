import { getHeapStatistics } from 'node:v8';
import { KeychainError } from '../../base/errors.js';
import { memoryBytesMin } from '../../base/memory-bounds.js';
import { memoryLimitBytes } from '../../base/process-usage.js';

/*
 * The index lives in V8's heap. Node derives the heap's limit from the memory of the container or machine, but never sets more than
 * 4 GiB, and a running process can't change it. So a process with more memory executes Node again, under the same pid.
 */

/** The share of the memory for the heap. The value cache takes up to a quarter. */
const heapShare = 0.5;

function nodeFlags(): string {
  return [process.env['NODE_OPTIONS'] ?? '', ...process.execArgv].join(' ');
}

/** The limit of the old generation. V8's own figure includes the space for young objects, which it does not name. */
export function heapBytesMax(): number {
  const given = Number(
    [...nodeFlags().matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1],
  );
  return given > 0 ? given * 2 ** 20 : Math.floor((getHeapStatistics().heap_size_limit * 15) / 16);
}

/** Call this before the process has read or opened anything. It needs Node 22.15. A limit that the operator has set stays. */
export function fitHeapToMemory(): void {
  const { execve } = process as { execve?: (file: string, args: string[], env: object) => never };
  const wanted = heapShare * memoryLimitBytes();
  const isSet = /--max[-_](old[-_]space|heap)[-_]size/.test(nodeFlags());
  // A channel to the parent, and a file such as <(…), would be closed.
  const inherits =
    process.channel !== undefined || process.argv.some((word) => word.includes('/fd/'));
  if (execve === undefined || process.platform === 'win32' || isSet || inherits) return;
  if (wanted <= getHeapStatistics().heap_size_limit) return;
  const { execPath, execArgv, argv, env } = process;
  const limit = `--max-old-space-size=${Math.floor(wanted / 2 ** 20)}`;
  // As in bin.cts, for a main.js that was started directly.
  const variables = { UV_THREADPOOL_SIZE: '8', ...env };
  execve(execPath, [execPath, ...execArgv, limit, ...argv.slice(1)], variables);
}

/** For a process with a store. With less memory the kernel would kill it under its first load, and all members together. */
export function checkMemory(limitBytes = memoryLimitBytes()): void {
  if (limitBytes >= memoryBytesMin) return;
  const message = `this process may use ${Math.floor(limitBytes / 2 ** 20)} MiB of memory, and needs at least ${memoryBytesMin / 2 ** 20} MiB: raise the limit of its container or unit`;
  throw new KeychainError('BAD_REQUEST', message, {
    limit: String(memoryBytesMin),
    actual: String(limitBytes),
  });
}
