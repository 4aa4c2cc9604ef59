import { EventEmitter } from 'node:events';
import { chmodSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { ConnectionLimit } from '../../src/cmd/host/connection-limit.js';
import { warnIfReadable } from '../../src/cmd/host/directories.js';
import { checkOwner } from '../../src/cmd/host/file-owner.js';
import { untilOwnAddress } from '../../src/cmd/host/own-address.js';
import { explainSilence } from '../../src/cmd/verbs/client-command.js';
import { oneAtATime } from '../../src/net/dial/shared-lookup.js';
import type { Host } from '../../src/server/host.js';
import { WaitReason } from '../../src/server/waiting.js';
import type { Logger } from '../../src/telemetry/log.js';
import { ManualClock } from '../support/manual-clock.js';

t.test('a process waits for its name and its address, and says so', async (t) => {
  const clock = new ManualClock();
  const codes = ['EAI_AGAIN', 'ENOTFOUND', 'EADDRNOTAVAIL'];
  const check = async (): Promise<void> => {
    if (codes.length > 0) throw Object.assign(new Error(), { code: codes.shift() });
  };
  const said: string[] = [];
  const warn = (text: string): number => said.push(text);
  const waiting = untilOwnAddress({ address: 'db1:7100', flag: '--listen', clock, warn, check });
  while (codes.length > 0 || clock.timers > 0) await clock.pass(500);
  await clock.pass(500);
  await waiting;
  t.same(said, [
    'waiting to listen on db1:7100: db1 does not resolve yet. If it never will, correct --listen',
  ]);
});

t.test('a process does not wait for an address that the machine has', async (t) => {
  const warn = (text: string): void => void t.fail(text);
  for (const address of ['127.0.0.1:1', 'localhost:1', '0.0.0.0:1'])
    await t.resolves(
      untilOwnAddress({ address, flag: '--listen', clock: new ManualClock(), warn }),
    );
});

t.test('a name that hangs takes one lookup, however often it is dialed', async (t) => {
  const asked: string[] = [];
  const resolve = oneAtATime((name) => {
    asked.push(name);
    return name === 'dead' ? new Promise(() => undefined) : Promise.resolve([]);
  });
  for (let dial = 0; dial < 100; dial += 1) void resolve('dead');
  await resolve('alive');
  await resolve('alive');
  t.same(asked, ['dead', 'alive', 'alive'], 'an answer is not kept: the address may change');
});

t.test('clients leave descriptors to other processes, and those to the store', async (t) => {
  const said: string[] = [];
  const limit = new ConnectionLimit(256, new ManualClock(), (text) => said.push(text));
  const admitted = (from: 'client' | 'process'): Socket[] =>
    Array.from({ length: 300 }, () => new EventEmitter() as Socket).filter((socket) =>
      limit.admits(socket, from),
    );
  const clients = admitted('client');
  t.same([clients.length, admitted('process').length, said.length], [128, 64, 1]);
  for (const socket of clients) socket.emit('close');
  t.equal(admitted('client').length, 64);
  t.equal(new ConnectionLimit(65_536, new ManualClock(), () => undefined).clientsMax, 61_440);
});

t.test('files of another user are named, with the chown that helps', async (t) => {
  const dir = t.testdir({ 'lost+found': {}, node: { store: { CURRENT: '' } } });
  const denying = (denied: string) => async (path: string) => path !== join(dir, denied);
  for (const denied of ['.', 'node', 'node/store', 'node/store/CURRENT']) {
    await t.rejects(checkOwner(dir, denying(denied)), {
      reason: 'BAD_REQUEST',
      message: /chown -R \d+:\d+ /,
    });
  }
  await t.resolves(checkOwner(dir, denying('lost+found')));
  await t.resolves(checkOwner(join(dir, 'new')));
  await t.rejects(checkOwner(join(dir, 'new/deep'), denying('.')), {
    message: /mkdir -p .* && chown -R/,
  });
});

t.test('a command that waits for a stalled chain says so within five seconds', async (t) => {
  const saidAfter = async (error: KeychainError, isEnded = false): Promise<readonly string[]> => {
    const clock = new ManualClock();
    const said: string[] = [];
    const cancel = explainSilence({ status: () => Promise.reject(error) }, clock, (text) =>
      said.push(text),
    );
    if (isEnded) cancel();
    await clock.pass(5_000);
    return said;
  };
  const stalled = new KeychainError('NOT_SERVING', 'no node serves');
  t.match(await saidAfter(stalled), [/^still waiting: no node serves\. .*--local/]);
  t.same(await saidAfter(stalled, true), []);
  t.same(
    await saidAfter(new KeychainError('LOGIN_NEEDED', 'log in')),
    [],
    'a refusal is an answer',
  );
});

t.test('the mode that fsGroup gives a volume is no mistake', async (t) => {
  const dir = t.testdir();
  const warnings = async (mode: number): Promise<number> => {
    const said: unknown[] = [];
    chmodSync(dir, mode);
    await warnIfReadable(dir, { warn: (line: unknown) => said.push(line) } as unknown as Logger);
    return said.length;
  };
  t.same([await warnings(0o2775), await warnings(0o775), await warnings(0o700)], [0, 1, 0]);
});

t.test('a wait for the cluster becomes a warning after a minute', async (t) => {
  const clock = new ManualClock();
  const events: object[] = [];
  const life$ = { next: (event: object) => events.push(event) };
  const reason = new WaitReason('s1', { clock, life$ } as unknown as Host);
  for (const ms of [1_000, 4_000, 55_000]) {
    await clock.pass(ms);
    reason.set('s2 does not answer');
  }
  t.match(events, [{ isLong: false }, { isLong: true }]);
});
