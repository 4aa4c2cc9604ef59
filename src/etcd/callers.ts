import type { GetAuthResponse } from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import { type EtcdError, etcdError } from './errors.js';
import { isAboutUser } from './watch-permission.js';

/** Milliseconds that the chain may take to identify the caller, and then any node. */
const identifyMs = 500;

/** Without the chain, any node answers from its own copy of the users. Undefined: no node answers. */
async function callerOf(call: Call): Promise<GetAuthResponse | undefined> {
  for (const local of [false, true]) {
    try {
      return await call.run('getAuth', { local, summary: true }, identifyMs);
    } catch (thrown) {
      if (isAboutUser(thrown)) throw thrown;
    }
  }
  return undefined;
}

/** Throws if the cluster needs users, and the caller is none. */
export async function needUser(call: Call): Promise<void> {
  const known = await callerOf(call);
  if (known?.isRoot === false && known.caller === '') throw etcdError('userEmpty');
}

/** Throws if the caller is no operator. */
export async function needRoot(call: Call): Promise<void> {
  const known = await callerOf(call);
  if (known?.isRoot === false) throw noRoot(known);
}

/** For changes of the cluster: also throws if the chain cannot identify the caller. */
export async function needConfirmedRoot(call: Call): Promise<void> {
  const known = await call.run('getAuth', { local: false, summary: true });
  if (!known.isRoot) throw noRoot(known);
}

export function noRoot({ caller }: Pick<GetAuthResponse, 'caller'>): EtcdError {
  return etcdError(caller === '' ? 'userEmpty' : 'denied');
}
