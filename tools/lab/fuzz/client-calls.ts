import { KeychainError, statusNumber } from '../../../src/base/errors.js';
import {
  authSignatures,
  clientSignatures,
  leaseSignatures,
  lockSignatures,
  quotaSignatures,
  type Signature,
  standbySignatures,
  switches,
  viewSignatures,
} from '../../../src/client/options.js';
import type { Entrance } from './entrances.js';
import { ending, type Outcome, typeOfStatus, waitMs } from './transports.js';
import type { Values } from './values.js';

const groups = {
  '': clientSignatures,
  leases: leaseSignatures,
  view: viewSignatures,
  auth: authSignatures,
  locks: lockSignatures,
  quotas: quotaSignatures,
  standby: standbySignatures,
};

/** Every method in the tables of our client, called as JavaScript without types may call it. */
export const clientEntrances: readonly Entrance[] = Object.entries(groups).flatMap(
  ([group, signatures]) =>
    Object.entries<Signature>(signatures).map(
      ([name, signature]): Entrance => ({
        name: `client ${group}.${name}`,
        generate(values) {
          const args = signature.args.map((field) => argumentOf(values, field));
          const mayWait = signature.iterates === true || group === 'locks';
          const options =
            !mayWait && values.isMistyped('')
              ? mistyped(values)
              : objectOf(values, signature.options);
          if (values.mayStall) Object.assign(Object(options), { timeoutMs: waitMs });
          return {
            input: [...args, options],
            send: ({ client }) => {
              const owner =
                group === 'view' ? client.json('') : (Reflect.get(client, group) ?? client);
              return outcomeOf(mayWait, (signal) =>
                owner[name](...args, mayWait ? { ...(options as object), signal } : options),
              );
            },
          };
        },
      }),
    ),
);

function outcomeOf(mayWait: boolean, call: (signal: AbortSignal) => unknown): Promise<Outcome> {
  return new Promise((resolve) => {
    const cancel = new AbortController();
    const end = ending(resolve, mayWait, () => cancel.abort());
    finish(() => call(cancel.signal)).then(
      () => end('answered', ''),
      (thrown: unknown) => {
        const { status, reason, message } = KeychainError.from(thrown);
        end(typeOfStatus(statusNumber[status]), `${statusNumber[status]} ${reason} ${message}`);
      },
    );
  });
}

/** Reads the first item of an iterable, and gives back what the call holds. */
async function finish(call: () => unknown): Promise<void> {
  const result = Object(await call());
  if (Symbol.asyncIterator in result) for await (const _ of result) break;
  await result.release?.();
  result.close?.();
  await result.leave?.({ waitMs: 0 }).catch(() => undefined);
}

function mistyped(values: Values): unknown {
  const others = [
    undefined,
    undefined,
    Number.NaN,
    Number.POSITIVE_INFINITY,
    5n,
    new Date(0),
    new Map(),
    new Uint16Array(1),
  ];
  return values.random.chance(0.5) ? values.anything() : others[values.random.int(others.length)];
}

function objectOf(
  values: Values,
  optional: readonly string[],
  needed: readonly string[] = [],
  depth = 0,
): object {
  const names = [...needed, ...optional.filter(() => values.random.chance(0.25))];
  if (values.isWild(0.1)) names.push(values.random.pick(['prefx', 'ttl', 'version', 'comment']));
  return Object.fromEntries(names.map((name) => [name, argumentOf(values, name, depth + 1)]));
}

const steps = [
  ['get'],
  ['put', 'value'],
  ['put', 'value', 'lease'],
  ['put', 'keepValue', 'keepLease'],
  ['delete'],
  ['increment', 'by'],
  ['append', 'value'],
  ['range'],
  ['deleteRange'],
  ['txn'],
];

/** The name of an argument or field tells its type; an unknown one is text. */
function argumentOf(values: Values, field: string, depth = 0): unknown {
  const { random } = values;
  const having = (needed: readonly string[], ...optional: string[]): object =>
    objectOf(values, optional, needed, depth);
  if (values.isMistyped(field)) return mistyped(values);
  if (/^(transaction|txn)$/.test(field)) return having(['success'], 'compare', 'failure');
  if (/^(success|failure)$/.test(field))
    return values.list(depth, () => having(random.pick(steps)));
  if (field === 'compare') {
    return values.list(depth, () =>
      having(
        [random.pick(['key', 'keys']), random.pick(['value', 'revision', 'version', 'lease'])],
        'is',
      ),
    );
  }
  if (/^(keys|deleteRange)$/.test(field))
    return having(random.pick([['prefix'], ['from', 'to'], ['key'], []]));
  if (field === 'limits') return having([], 'maxKeys', 'maxBytes', 'each');
  if (field === 'range') return having([], 'prefix', 'to', 'limit', 'descending');
  if (/ids$/i.test(field)) return values.list(depth, () => values.text(field));
  if (field === 'change') {
    const next = argumentOf(values, 'value');
    return () => next;
  }
  if (field === 'signal') return new AbortController().signal;
  if (field === 'page') return values.bytes(field);
  if (switches.has(field) || field.startsWith('keep')) return random.chance(0.5);
  const isNumber =
    /^(revision|version|before|limit|by|length|holders|copies|participants|maxKeys|maxBytes)$|(Ms|Seconds|Time|Epoch)$/.test(
      field,
    );
  return isNumber ? Number(values.integer(field)) : values.text(field);
}
