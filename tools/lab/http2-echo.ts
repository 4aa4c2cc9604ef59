/*
 * Answers every request over HTTP/2 with a few bytes, for conformance tests:
 * node dist/tools/lab/http2-echo.js 7999 & h2spec -h 127.0.0.1 -p 7999
 * With the files of a certificate and its key after the port, the server has TLS underneath: h2spec -t -k
 */
import { readFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { createServer as createSecureServer } from 'node:tls';
import { noBytes } from '../../src/base/bytes.js';
import { encodedHeaders } from '../../src/net/hpack/header-encoder.js';
import { Http2Server } from '../../src/net/http2/server.js';

const head = encodedHeaders([
  [':status', '200'],
  ['content-type', 'text/plain'],
]);
const body = Buffer.from('an answer\n');
const server = new Http2Server((stream) => ({
  data: () => undefined,
  ended: () => {
    stream.begin(head);
    stream.send(body);
    stream.end(noBytes);
  },
  closed: () => undefined,
}));
const port = Number(process.argv[2] ?? 7_999);
const [cert, key] = process.argv.slice(3).map((file) => readFileSync(file));
const take = (socket: Socket): void => server.take(socket);
const listener =
  cert === undefined
    ? createServer(take)
    : createSecureServer({ cert, key, ALPNProtocols: ['h2'] }, take);
listener.listen(port, '127.0.0.1', () => {
  process.stdout.write(`127.0.0.1:${port}\n`);
});
