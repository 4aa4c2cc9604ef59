import { Socket } from 'node:net';
import t from 'tap';
import { clientConnector } from '../../src/net/tls/secure-connector.js';

t.test('a reset before the handshake fails the attempt, and does not end the client', async (t) => {
  const socket = new Socket();
  const securing = clientConnector({}).secure(socket, '127.0.0.1:1');
  socket.destroy(new Error('read ECONNRESET'));
  await t.rejects(securing, /has closed the connection/);
});
