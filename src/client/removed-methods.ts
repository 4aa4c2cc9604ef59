import { KeychainError } from '../base/errors.js';

/* No type names these methods, but JavaScript can call them. Each rejects with its remedy, in place of "is not a function". */

const update =
  'use modify, and return DELETE to delete the key: a function that returns nothing changes nothing';

const remedies = {
  client: { update },
  view: { update },
  locks: { close: 'release each lock, or close the client with client.close()' },
} as const;

/** Adds the removed methods of `owner`. They are not enumerable, so they show in no list of methods. */
export function refuseRemovedMethods<Methods extends object>(
  owner: keyof typeof remedies,
  methods: Methods,
): Methods {
  for (const [name, remedy] of Object.entries(remedies[owner])) {
    const message = `${owner}.${name} was removed in 0.7.0: ${remedy}`;
    const value = (): Promise<never> => Promise.reject(new KeychainError('BAD_REQUEST', message));
    Object.defineProperty(methods, name, { value, writable: true, configurable: true });
  }
  return methods;
}
