import { isDeepStrictEqual } from 'node:util';
import type { Clock } from '../../base/clock.js';
import { isUnanswered, KeychainError } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import type { NewPassword, PasswordSalt } from '../../gen/keychaindb/v1/auth.js';
import type {
  ChangeAuthRequest,
  LoginRequest,
  Operation,
  OperationResult,
} from '../../gen/keychaindb/v1/kv.js';
import { loginKeyOf } from '../../model/auth/bcrypt.js';
import type { UsersChange } from '../../model/auth/change.js';
import { whyNoOperator } from '../../model/auth/claim.js';
import { hashOf, saltBytes } from '../../model/auth/password.js';
import { nameFault } from '../../model/operations/change-auth.js';
import { askedOf, responseTo } from '../../model/operations/lookup.js';
import type { Asked, RequestOf, ResponseOf, Verb } from '../../model/operations/operation.js';
import { type Connection, hostOf } from '../../rpc/call.js';
import { failureOf } from '../../rpc/operations.js';
import { errorResult } from '../../rpc/streams/operation-error.js';
import type { Audit } from './audit.js';
import { LoginThrottle, newPasswords, type Tried } from './throttle.js';

const tokenKeyBytes = 32;

export interface SecretsOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly audit: Audit | undefined;
  /** Sends an operation to the chain. */
  ask(operation: Operation, client?: Connection): Promise<OperationResult>;
}

/** Does the request carry a secret? A login with a key counts, too: a client can make the key of a guessed password. */
export function hasSecret(asked: Asked | undefined): boolean {
  if (asked?.$case === 'login') return asked.value.certified !== true;
  if (asked?.$case !== 'changeAuth') return false;
  const change = asked.value.change?.change;
  if (change?.$case === 'enable' || change?.$case === 'rotate')
    return change.value.tokenKey.byteLength === 0;
  return newPasswordIn(change) !== undefined;
}

function newPasswordIn(change: UsersChange | undefined): NewPassword | undefined {
  const isOne = change?.$case === 'addUser' || change?.$case === 'setPassword';
  const password = isOne ? change.value.password : undefined;
  return password?.hash === undefined ? password : undefined;
}

/** The operation that a client has sent, and the time until which it waits. */
interface Given {
  readonly operation: Operation;
  /** Monotonic milliseconds. */
  readonly until: number;
  readonly client: Connection | undefined;
  /** The client's address, without its port. */
  readonly source: string;
}

/** The logins in progress with one name and password, as of the pods of a deployment. scrypt runs once for them all. */
interface EqualLogins {
  count: number;
  made?: { readonly salt: PasswordSalt; readonly key: Uint8Array };
}

/** Passwords never leave the proxy: nodes get the key that scrypt makes of them, and the log a hash of the key. */
export class Secrets {
  readonly #options: SecretsOptions;
  readonly #throttle: LoginThrottle;
  readonly #logins = new Map<string, EqualLogins>();

  constructor(options: SecretsOptions) {
    this.#options = options;
    this.#throttle = new LoginThrottle(options.clock);
  }

  /** Runs an operation that has a secret, with `timeoutMs` for all of it. */
  async run(
    operation: Operation,
    timeoutMs: number,
    client?: Connection,
  ): Promise<OperationResult> {
    const source = client === undefined ? '' : hostOf(client.peer);
    const given = { operation, client, source, until: this.#options.clock.monotonic() + timeoutMs };
    try {
      const asked = operation.operation;
      if (asked?.$case === 'login') return await this.#login(given, asked.value);
      if (asked?.$case === 'changeAuth') return await this.#change(given, asked.value);
      return await this.#options.ask(operation, client);
    } catch (thrown) {
      return errorResult(operation.id, KeychainError.from(thrown));
    }
  }

  #login(given: Given, request: LoginRequest): Promise<OperationResult> {
    const fault = nameFault(request.user, 'user');
    if (fault !== undefined) throw fault;
    const name = JSON.stringify([request.user, request.password]);
    const equal = this.#logins.get(name) ?? { count: 0 };
    this.#logins.set(name, equal);
    equal.count += 1;
    return this.#loginAnywhere(given, request, equal).finally(() => {
      equal.count -= 1;
      if (equal.count === 0) this.#logins.delete(name);
    });
  }

  /**
   * If the chain does not answer, any node may: operators need a token to repair the chain. A token by old data does no harm, because
   * each node compares it with its newest users.
   */
  async #loginAnywhere(
    given: Given,
    request: LoginRequest,
    equal: EqualLogins,
  ): Promise<OperationResult> {
    const { clock } = this.#options;
    const now = clock.monotonic();
    const until = now + (given.until - now) / 2;
    const attempt = { user: request.user, source: given.source, until: given.until };
    const ask = (within: Given, local: boolean, tried: Tried): Promise<OperationResult> =>
      this.#loginWith(within, request, equal, { local, tried });
    const first = await this.#throttle.run(attempt, async (tried) => {
      // A login that has waited this long must not lose its turn.
      if (clock.monotonic() >= until) return ask(given, true, tried);
      const strong = await ask({ ...given, until }, false, tried).catch((thrown) =>
        errorResult(given.operation.id, KeychainError.from(thrown)),
      );
      const isAway = strong.result?.$case === 'error' && isUnanswered(failureOf(strong.result));
      return isAway ? undefined : strong;
    });
    return first ?? this.#throttle.run(attempt, (tried) => ask(given, true, tried));
  }

  async #loginWith(
    given: Given,
    { user, password, key: sent }: LoginRequest,
    equal: EqualLogins,
    { local, tried }: { readonly local: boolean; readonly tried: Tried },
  ): Promise<OperationResult> {
    let salt = await this.#saltOf(given, user, local);
    for (;;) {
      if (password !== '' && !isDeepStrictEqual(equal.made?.salt, salt))
        equal.made = { salt, key: await loginKeyOf(password, salt) };
      const key = equal.made?.key ?? sent;
      const result = await this.#send(given, askedOf('login', { user, password: '', key, local }));
      const { result: answer } = result;
      if (answer?.$case === 'login') tried(true);
      if (answer?.$case !== 'error' || answer.value.reason !== 'LOGIN_FAILED') return result;
      tried(false);
      // The password may have been set again meanwhile, with a new salt.
      const used = salt;
      salt = await this.#saltOf(given, user, local);
      if (password === '' || isDeepStrictEqual(salt, used)) return result;
    }
  }

  async #saltOf(given: Given, user: string, local: boolean): Promise<PasswordSalt> {
    const { salt } = await this.#ask(given, 'getSalt', { user, local });
    if (salt === undefined) throw new KeychainError('INTERNAL', 'the node names no salt');
    return salt;
  }

  async #change(given: Given, request: ChangeAuthRequest): Promise<OperationResult> {
    // A stranger must not keep the threads busy.
    const status = await this.#ask(given, 'getAuth', { local: false, summary: true });
    const refusal = whyNoOperator(status);
    if (refusal !== undefined)
      this.#options.audit?.answered(given.operation, refusal.reason, given.client);
    const change = request.change?.change;
    if (refusal !== undefined || change === undefined) {
      throw refusal ?? new KeychainError('BAD_REQUEST', 'change: it is missing');
    }
    const hidden = { ...request, change: { change: await this.#hidden(given, change) } };
    return this.#send(given, askedOf('changeAuth', hidden));
  }

  async #hidden({ source, until }: Given, change: UsersChange): Promise<UsersChange> {
    const { random } = this.#options;
    if (change.$case === 'enable' || change.$case === 'rotate') {
      return { $case: change.$case, value: { tokenKey: random.bytes(tokenKeyBytes) } };
    }
    if (change.$case !== 'addUser' && change.$case !== 'setPassword') return change;
    const { name, password: { text } = { text: '' } } = change.value;
    const hash = await this.#throttle.run({ user: newPasswords, source, until }, () =>
      hashOf(text, random.bytes(saltBytes)),
    );
    return { $case: change.$case, value: { name, password: { text: '', hash } } };
  }

  async #ask<V extends Verb>(given: Given, verb: V, request: RequestOf<V>): Promise<ResponseOf<V>> {
    const { result } = await this.#send(given, askedOf(verb, request));
    const response = responseTo(verb, result);
    if (response === undefined) throw failureOf(result);
    return response;
  }

  /** Sends a part of the work, as the client. */
  #send({ operation, client, until }: Given, asked: Asked): Promise<OperationResult> {
    const { id, trace, token } = operation;
    const timeoutMs = Math.ceil(until - this.#options.clock.monotonic());
    if (timeoutMs <= 0) throw new KeychainError('DEADLINE', 'no time is left; nothing was applied');
    return this.#options.ask({ id, trace, token, timeoutMs, operation: asked }, client);
  }
}
