import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { Worker } from 'node:worker_threads';
import type { PasswordSalt } from '../../gen/keychaindb/v1/auth.js';
import { keyInBcrypt, keyOf } from './password.js';

/* bcrypt, for the passwords that came from etcd. The library is plain JavaScript, so it runs in a thread of its own. */

const threadCode = `
  const { parentPort, workerData } = require('node:worker_threads');
  const library = {};
  new Function('exports', 'require', 'module', workerData)(library, require);
  const { hashSync } = library;
  parentPort.on('message', ([password, salt]) => parentPort.postMessage(hashSync(password, salt)));
`;

let source: string | undefined;
let thread: Worker | undefined;
/** Hashes run one after the other. The throttle of logins bounds how many wait. */
let last: Promise<unknown> = Promise.resolve();

/** The text of the library, which is read only once. */
export function holdBcrypt(): string {
  source ??= readFileSync(createRequire(import.meta.url).resolve('bcryptjs'), 'utf8');
  return source;
}

/** The key that proves a password, for either kind of salt. */
export function loginKeyOf(password: string, salt: PasswordSalt): Promise<Uint8Array> {
  if (salt.bcrypt === undefined) return keyOf(password, salt);
  return bcrypt(password, salt.bcrypt).then(keyInBcrypt);
}

/** Resolves with the whole hash, which begins with the salt. */
function bcrypt(password: string, salt: string): Promise<string> {
  const hash = last.then(() => hashInThread(password, salt));
  last = hash.catch(() => {
    thread = undefined;
  });
  return hash;
}

async function hashInThread(password: string, salt: string): Promise<string> {
  thread ??= new Worker(threadCode, {
    eval: true,
    execArgv: [],
    workerData: holdBcrypt(),
  });
  thread.ref();
  thread.postMessage([password, salt]);
  const [hash] = await once(thread, 'message');
  thread.unref();
  return hash;
}
