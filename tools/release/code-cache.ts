import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

export const bundles = ['program', 'frequent'] as const;

/** Runs a get against a server that refuses it, so that the cache has the functions of a connection, too. */
const script = `
  import { once } from 'node:events';
  import { createServer } from 'node:http2';
  const [, loader, file] = process.argv;
  // The program sets V8's flags after it has loaded the cache, so the cache must be made without them.
  process.getBuiltinModule('node:v8').setFlagsFromString = () => undefined;
  const bundle = (await import(loader)).compileBundle(file, 'dist/program/bundle.cjs');
  const { run, frequent = {} } = bundle.run();
  for (const load of Object.values(frequent)) await load();
  const server = createServer().on('stream', (stream) => {
    stream.on('error', () => undefined).respond({ 'content-type': 'application/grpc', 'grpc-status': 7 }, { endStream: true });
  });
  // A sandbox may forbid sockets.
  const port = await once(server.listen(0, '127.0.0.1'), 'listening').then(() => server.address().port, () => 0);
  const words = port > 0 ? ['key', '--timeout=300ms', '--endpoints=127.0.0.1:' + port] : ['--help'];
  await run(['', '', 'get', ...words]);
  bundle.saveCache();
  process.exit(0);`;

/**
 * Lets a Node run a command from each bundle, and store its bytecode beside it.
 * @param home the folder with `dist`
 */
export function makeCodeCaches(
  node: string,
  home: string,
  folder = join(home, 'dist/program'),
): void {
  const loader = pathToFileURL(join(home, 'dist/src/cmd/load.js')).href;
  // V8 refuses a cache that was made under other flags.
  const env = { KEYCHAINDB_V8_TUNING: 'off' };
  for (const name of bundles) {
    const words = ['--input-type=module', '--eval', script, loader, join(folder, `${name}.cjs`)];
    execFileSync(node, words, { env, stdio: 'pipe' });
  }
}
