/*
 * Installs both packed packages, and runs a server and a client with each Node that is named:
 * sh tools/release/other-nodes.sh /tmp/nodes && node dist/tools/release/try-platforms.js /tmp/nodes/bin/*
 */
import { equal } from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isLevelStore } from '../../src/log/engine/level-files.js';
import { freeAddresses } from '../../src/net/socket/free-ports.js';
import { buildClient } from './client-folder.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const app = mkdtempSync(join(tmpdir(), 'keychaindb-platforms-'));
const main = 'node_modules/keychaindb/dist/src/cmd/main.js';
/** An emulator is slow. */
const patienceMs = 60_000;
/** Prints how many times it has run against this server. */
const program = `import { connect } from 'keychaindb-client';
const client = connect({ endpoints: [process.argv[2]], timeoutMs: ${patienceMs} });
const { revision } = await client.put('greeting', 'hello');
for await (const _ of client.watch({ key: 'greeting', revision })) break;
console.log(String((await client.get('greeting')).version));
client.close();`;

function run(command: string, ...args: readonly string[]): string {
  return execFileSync(command, args, { cwd: app, encoding: 'utf8', timeout: patienceMs }).trim();
}

async function tryNode(node: string): Promise<string> {
  const dir = mkdtempSync(join(app, 'data-'));
  const [listen = '', peer = ''] = await freeAddresses(2);
  const args = ['server', '--id', 's1', '--data-dir', dir, '--log-level', 'error'];
  args.push('--listen', listen, '--peer-listen', peer);
  const wait = ['wait', '--endpoints', listen, '--timeout', `${patienceMs}ms`];
  run(node, 'node_modules/keychaindb/packaging/check-machine.mjs');
  for (const start of ['1', '2']) {
    const server = spawn(node, [main, ...args], {
      cwd: app,
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    const ended = once(server, 'exit');
    try {
      run(process.execPath, main, ...wait);
      equal(run(node, 'program.mjs', listen), start, 'a write survives a kill');
      if (start === '2') run(node, main, 'log', 'verify', join(dir, 'node'));
    } finally {
      server.kill('SIGKILL');
      await ended;
    }
  }
  const engine = isLevelStore(join(dir, 'node/store')) ? 'LevelDB' : 'RocksDB';
  return `Node ${run(node, '--version')}, ${engine}: put, watch, get, kill -9, start, log verify`;
}

try {
  if (process.argv.length < 3) throw new Error('name the Nodes: tools/release/README.md');
  writeFileSync(join(app, 'package.json'), '{}');
  writeFileSync(join(app, 'program.mjs'), program);
  await buildClient(join(app, 'client'));
  const packed = run('npm', 'pack', '--silent', '--ignore-scripts', root, join(app, 'client'));
  run('npm', 'install', '--silent', ...packed.split('\n'));
  for (const node of process.argv.slice(2)) {
    process.stdout.write(`${basename(node)}: ${await tryNode(node)}\n`);
  }
} finally {
  rmSync(app, { recursive: true, force: true });
}
