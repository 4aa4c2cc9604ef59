import { badRequest } from '../base/errors.js';
import { nearestName } from '../base/nearest-name.js';
import type { LockClient } from '../model/locks/lock-client.js';
import {
  type Fields,
  objectOf,
  rangeFields,
  switchOf,
  unknownField,
} from '../model/operations/written-fields.js';
import type {
  AuthClient,
  ConnectOptions,
  KeychainClient,
  LeaseClient,
  QuotaClient,
  TypedView,
} from './keychain-client.js';

/*
 * The options of each method. An option that a method lacks is refused if the caller may rely on it: `put` with `ttl` would store
 * a key for ever, and `range` with `prefx` would list all keys. Other fields pass, because programs share one object between calls, or
 * hand over their whole configuration.
 */

export interface Signature {
  /** The names of the arguments before the options. */
  readonly args: readonly string[];
  readonly options: readonly string[];
  /** The method returns no promise, so it throws where others reject. */
  readonly iterates?: true;
}

/** The compiler asks for the row of a new method. */
export type Signatures<Methods> = {
  readonly [Name in keyof Methods & string as Methods[Name] extends (...args: never[]) => object
    ? Name
    : never]: Signature;
};

const ofEveryCall = ['timeoutMs', 'traceparent', 'signal'];
/** Programs share the options of a range or a put with a get, where these ask for nothing. */
const idleInGet = ['limit', 'descending', 'keysOnly', 'lease'];

export function call(args: readonly string[], ...options: readonly string[]): Signature {
  return { args, options: [...options, ...ofEveryCall] };
}

export function iteration(args: readonly string[], ...options: readonly string[]): Signature {
  return { ...call(args, ...options), iterates: true };
}

const ofRead = ['node', 'local'];
const ofRange = [
  ...ofRead,
  ...rangeFields,
  'revision',
  'limit',
  'descending',
  'keysOnly',
  'count',
  'sizes',
  'page',
  'hold',
  'findTime',
  'withTime',
];
const ofLifetime = ['lease', 'ttlSeconds'];
const ofHistory = [...ofRead, 'limit', 'before', 'withTime', 'withAuthor'];
const ofWatch = [
  'key',
  ...rangeFields,
  'revision',
  'previous',
  'withAuthor',
  'puts',
  'deletions',
  'gather',
  'progress',
];

export const clientSignatures: Signatures<Omit<KeychainClient, 'json' | 'text'>> = {
  get: call(['key'], ...ofRead, 'revision'),
  range: call([], ...ofRange),
  entries: iteration([], ...ofRange),
  usage: call(['prefix'], ...ofRead, 'limit'),
  history: call(['key'], ...ofHistory),
  versions: iteration(['key'], ...ofHistory),
  watch: iteration([], ...ofWatch),
  put: call(['key', 'value'], ...ofLifetime),
  modify: call(['key', 'change'], 'compare', ...ofLifetime),
  delete: call(['key']),
  txn: call(['transaction']),
  compareAndSet: call(['key', 'revision', 'value'], ...ofLifetime),
  compareAndDelete: call(['key', 'revision']),
  increment: call(['key', 'by'], ...ofLifetime),
  append: call(['key', 'value'], ...ofLifetime),
  compact: call(['revision']),
  raiseRevision: call(['revision']),
  token: call([]),
  status: call([]),
  chainStatus: call([]),
  members: call([], 'stale'),
  addMember: call(['id', 'address'], 'expectedEpoch', 'spare'),
  removeMember: call(['id'], 'expectedEpoch'),
  drainMember: call(['id'], 'expectedEpoch'),
  reorderChain: call(['ids'], 'expectedEpoch'),
  setChainLength: call(['length'], 'expectedEpoch'),
  setChainZones: call(['zones'], 'expectedEpoch'),
  setMinCopies: call(['copies'], 'expectedEpoch'),
  recoverChain: call(['id', 'lostIds'], 'expectedEpoch'),
  chooseCopy: call(['id'], 'expectedEpoch'),
  trace: call(['trace']),
  load: call([]),
  setLogLevel: call(['level', 'process']),
};

export const standbySignatures: Signatures<KeychainClient['standby']> = {
  status: call([]),
  replay: call(['revision']),
  change: call(['change']),
};

export const viewSignatures: Signatures<TypedView<unknown>> = {
  get: clientSignatures.get,
  list: call([], ...ofRead, 'revision', 'prefix', 'limit', 'page', 'descending'),
  put: clientSignatures.put,
  delete: clientSignatures.delete,
  deletePrefix: call(['prefix']),
  key: { args: ['key'], options: ofLifetime, iterates: true },
  modify: clientSignatures.modify,
  watch: iteration(
    [],
    'key',
    'prefix',
    'revision',
    'puts',
    'deletions',
    'gather',
    'progress',
    'withAuthor',
  ),
  live: call([]),
};

export const leaseSignatures: Signatures<LeaseClient> = {
  grant: call(['ttlSeconds'], 'id'),
  hold: call(['ttlSeconds']),
  revoke: call(['lease']),
  keepAlive: call(['lease']),
  keepAlives: iteration(['lease']),
  get: call(['lease'], 'withKeys'),
  list: call([]),
};

export const quotaSignatures: Signatures<QuotaClient> = {
  set: call(['prefix', 'limits']),
  remove: call(['prefix']),
  list: call([], ...ofRead, 'limit'),
};

export const authSignatures: Signatures<AuthClient> = {
  status: call([]),
  save: call([], ...ofRead),
  enable: call([]),
  disable: call([]),
  rotate: call([]),
  addUser: call(['user', 'password']),
  removeUser: call(['user']),
  setPassword: call(['user', 'password']),
  grantRole: call(['user', 'role']),
  revokeRole: call(['user', 'role']),
  addRole: call(['role']),
  removeRole: call(['role']),
  grantPermission: call(['role', 'access', 'keys']),
  revokePermission: call(['role', 'keys']),
};

/** These take no `timeoutMs`: a caller that names one would wait for ever. */
function wait(args: readonly string[], ...options: readonly string[]): Signature {
  return { args, options: [...options, 'waitMs', 'signal'] };
}

export const lockSignatures: Signatures<LockClient> = {
  acquire: wait(['name'], 'ttlSeconds', 'holders'),
  elect: wait(['name', 'value'], 'ttlSeconds'),
  leader: call(['name']),
  leaders: iteration(['name']),
  meet: wait(['name', 'participants'], 'ttlSeconds'),
  untilAbsent: wait(['key']),
};

/** Names of options, ours and those of other stores, that select keys, set a condition or a lifetime, or shape a result. */
const meaningful =
  /\b(rev|revision|ttl|lease|prefix|epoch|expir\w+)\b|^(at|(at|find) time(stamp)?|max age|life ?time)$|^(as of|point in time|time to live|valid (for|until)|(pre)?conditions?|expects?|(must|should|not|must not) exists?)\b|^((with|no|is|max) )?(keys?|from|to|start|end|range|recursive|version|before|after|since|limit|count|page|offset|sort|order|reverse|desc|descending|filters?|puts?|delet\w+|prev|previous|[epnx]x|if|unless|only|create|cas|compare|exists?|overwrite|expected|keep|ignore|by|dry|spare|holders|wait)\b/;

/** `prevKv` and `prev_kv` become `prev kv`. */
function wordsOf(name: string): string {
  return name.replace(/[_-]|(?<=[a-z])(?=[A-Z])/g, ' ').toLowerCase();
}

/** Would the caller miss an option of the method, for which this name was meant? */
function isMisspelt(name: string, known: readonly string[], options: Fields): boolean {
  const near =
    name.startsWith('timeout') && known.includes('waitMs') ? 'waitMs' : nearestName(name, known);
  if (near === undefined || near in options || ofEveryCall.includes(near)) return false;
  // Short names are all near each other.
  const letters = (text: string): string => [...text.toLowerCase()].sort().join('');
  return near.length > 5 || letters(near) === letters(name) || name.startsWith(near.slice(0, 3));
}

export const switches = new Set([
  'withTime',
  'withAuthor',
  'local',
  'descending',
  'keysOnly',
  'count',
  'sizes',
  'each',
  'hold',
  'previous',
  'puts',
  'deletions',
  'gather',
  'progress',
  'stale',
  'spare',
  'withKeys',
  'spreadReads',
  'discover',
]);

/** The types of options that are no field of a request; base/message-check.ts checks the others. */
function checkValue(name: string, value: unknown): void {
  if (switches.has(name)) switchOf(value, name);
  else if (name === 'timeoutMs' || name === 'waitMs') {
    const isNumber = typeof value === 'number' || typeof value === 'string';
    if (!isNumber || Number.isNaN(Number(value))) throw badRequest(name, `${name} is not a number`);
  } else if (name === 'traceparent' && typeof value !== 'string') {
    throw badRequest(name, 'traceparent is not a string');
  } else if (name === 'signal' && typeof (value as AbortSignal).addEventListener !== 'function') {
    throw badRequest(name, 'signal is not an AbortSignal');
  }
}

/** Throws BAD_REQUEST. */
export function checkOptions(
  given: unknown,
  known: readonly string[],
  method: string,
  words = meaningful,
): void {
  const options = objectOf(given, 'options');
  for (const name of Object.keys(options)) {
    const value = options[name];
    if (value === undefined || value === null) continue;
    if (known.includes(name)) checkValue(name, value);
    else if (value === false && switches.has(name)) continue;
    else if (method === 'get' && idleInGet.includes(name)) continue;
    else if (words.test(wordsOf(name)) || isMisspelt(name, known, options)) {
      throw unknownField(name, known, `${method} has no option`);
    }
  }
}

const ofConnect: readonly (keyof ConnectOptions)[] = [
  'endpoints',
  'spreadReads',
  'discover',
  'timeoutMs',
  'tls',
  'user',
  'password',
  'clock',
  'random',
];

/** Throws BAD_REQUEST. */
export function checkConnectOptions(options: ConnectOptions): void {
  checkOptions(options, ofConnect, 'connect', /^(username|passwd|credentials|ssl|ca|cacert|cert)$/);
  const { endpoints, tls } = options;
  if (
    !Array.isArray(endpoints) ||
    endpoints.length === 0 ||
    endpoints.some((each) => typeof each !== 'string' || each.trim() === '')
  ) {
    throw badRequest('endpoints', "endpoints: name at least one, as in ['127.0.0.1:7400']");
  }
  if (endpoints.some((each) => /:[^/].*@/.test(each))) {
    throw badRequest(
      'endpoints',
      'endpoints: an address has no login in it: use the options user and password',
    );
  }
  if (tls && typeof tls === 'object')
    checkOptions(tls, ['ca', 'cert', 'key'], 'tls', /\b(ca|cacert|cert|certificate|key|pfx)\b/);
}
