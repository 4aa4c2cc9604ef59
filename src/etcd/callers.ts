import type { GetAuthResponse } from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import { type EtcdError, etcdError } from './errors.js';
import { isUnanswered, serializable, type Way } from './find-key.js';

/** Milliseconds that the chain may take to identify the caller, and then any node. */
const identifyMs = 500;

/** Without the chain, any node answers from its own copy of the users. Undefined: no node answers. */
function callerOf(call: Call): Promise<GetAuthResponse | undefined> {
  const ask = ({ local = false, withinMs = identifyMs }: Way) =>
    call.run('getAuth', { local, summary: true }, withinMs);
  return serializable(call, ask, identifyMs).catch((thrown: unknown) => {
    if (!isUnanswered(thrown)) throw thrown;
    return undefined;
  });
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
