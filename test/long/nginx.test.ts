import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type IncomingMessage, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { heartbeatMs } from '../../src/net/http/streamed-answer.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { needs, programPath } from '../support/programs.js';

/** The default of nginx's proxy_read_timeout. */
const readTimeoutMs = 60_000;
const base64 = (text: string): string => Buffer.from(text).toString('base64');

/** Starts nginx with nothing but `proxy_pass`, and returns the path of its socket. */
async function startNginx(t: Test, upstream: string): Promise<string> {
  const dir = mkdtempSync(join(tmpdir(), 'keychaindb-nginx-'));
  const socketPath = join(dir, 'socket');
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];
  writeFileSync(
    join(dir, 'nginx.conf'),
    `daemon off; pid nginx.pid; error_log stderr notice; events {}
     http {
       access_log off; ${temporary.map((name) => `${name}_temp_path ${name};`).join(' ')}
       server { listen unix:${socketPath}; location / { proxy_pass http://${upstream}; } }
     }`,
  );
  const nginx = spawn(programPath('nginx'), ['-p', dir, '-c', 'nginx.conf', '-e', 'stderr']);
  const exited = once(nginx, 'exit');
  t.teardown(async () => {
    nginx.kill();
    await exited;
    rmSync(dir, { recursive: true });
  });
  await reader(nginx.stderr.setEncoding('utf8'))(/start worker processes/);
  return socketPath;
}

/** The returned function reads on until a pattern matches, and consumes the text through the match. */
function reader(stream: AsyncIterable<string>): (pattern: RegExp) => Promise<string> {
  const chunks = stream[Symbol.asyncIterator]();
  let text = '';
  return async (pattern) => {
    for (;;) {
      const match = pattern.exec(text);
      if (match !== null) {
        text = text.slice(match.index + match[0].length);
        return match[0];
      }
      const next = await chunks.next();
      if (next.done) throw new Error(`the stream ended before ${pattern}: ${text}`);
      text += next.value;
    }
  };
}

const watches = [
  { path: '/v1/watch?key=a', heartbeat: /"changes":\[\]\}\n/ },
  { path: '/v1/watch?key=a', headers: { accept: 'text/event-stream' }, heartbeat: /id: \d+\n\n/ },
  {
    path: '/v3/watch',
    method: 'POST',
    body: JSON.stringify({ create_request: { key: base64('a') } }),
    heartbeat: / /,
  },
];

const options = { ...needs('nginx'), timeout: 240_000 };
t.test('watches pass through nginx unbuffered, and outlast its timeout', options, async (t) => {
  const lab = await Lab.start({ servers: 1 });
  t.teardown(() => lab.stop());
  const upstream = lab.of('proxy')[0]?.http ?? '';
  const socketPath = await startNginx(t, upstream);
  const streams = await Promise.all(
    watches.map(async ({ body, heartbeat, ...asked }) => {
      const sent = request({ socketPath, ...asked }).end(body);
      const [response] = (await once(sent, 'response')) as [IncomingMessage];
      t.teardown(() => void response.on('error', () => undefined).destroy());
      const read = reader(response.setEncoding('utf8'));
      await read(/\n/);
      return { read, heartbeat };
    }),
  );
  const putAndSee = async (value: string): Promise<void> => {
    const body = JSON.stringify({ valueText: value });
    await fetch(`http://${upstream}/v1/keys/a`, { method: 'PUT', body });
    for (const { read } of streams) t.ok(await read(new RegExp(`"${base64(value)}".*\n`)), value);
  };
  await putAndSee('before the silence');
  for (let silentMs = 0; silentMs <= readTimeoutMs; silentMs += heartbeatMs) {
    for (const { read, heartbeat } of streams) await read(heartbeat);
  }
  await putAndSee('after the silence');
});
