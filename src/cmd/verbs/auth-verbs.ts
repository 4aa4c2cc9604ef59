import { authJson } from '../../api/json/auth-json.js';
import { equalBytes, noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { shown } from '../../base/output-text.js';
import { decodeText, readTextFile } from '../../base/text-file.js';
import type { AccessName, PermittedKeys } from '../../client/client.js';
import { Access, type Permission, type Role } from '../../gen/keychaindb/v1/auth.js';
import { keyAlone } from '../../model/auth/need.js';
import { endOf } from '../../model/operations/key-range.js';
import type { FlagsOf } from '../flags/command.js';
import { group } from '../flags/command.js';
import { isStdin, passwordFrom, readStdin } from '../terminal/input.js';
import { print, table } from '../terminal/output.js';
import type { ClientFlags } from './client-command.js';
import { clientCommand } from './client-command.js';

const newPassword = '--new-password-file';
const newPasswordFlags = {
  '--new-password-file <file>': {
    help: 'Read the new password from the first line of this file; - means stdin.',
  },
} as const;

/** Without a key: all keys. */
const rangeFlags = {
  '--prefix': {
    help: 'Cover all keys that begin with [key].',
    default: false,
    variable: false,
  },
  '--to <key>': { help: 'Cover the keys from [key] up to this one, which is left out.' },
  '--from-key': { help: 'Cover all keys from [key] on.', default: false },
} as const;

export const user = group('user', 'Manage users and their roles.', [
  clientCommand('add', {
    help: 'Add a user.',
    examples: ['user add ann', 'user add app --no-password'],
    args: { '<name>': {} },
    flags: {
      ...newPasswordFlags,
      '--no-password': {
        help: 'Set no password, so that the user can log in only by certificate.',
      },
    },
    async run({ auth }, { name }, flags) {
      const { newPasswordFile: file, password: hasPassword } = flags;
      if (!hasPassword && file !== undefined) {
        throw new KeychainError('BAD_REQUEST', `give only one of --no-password and ${newPassword}`);
      }
      const password = hasPassword ? await passwordFrom(file, newPassword, name) : undefined;
      await done(auth.addUser(name, password), flags);
    },
  }),
  clientCommand('remove', {
    help: 'Remove a user, and invalidate the user’s tokens.',
    examples: ['user remove ann'],
    alias: 'delete',
    args: { '<name>': {} },
    run: ({ auth }, { name }, flags) => done(auth.removeUser(name), flags),
  }),
  clientCommand('passwd', {
    help: 'Change the password of a user.',
    examples: ['user passwd ann --new-password-file ann.txt'],
    args: { '<name>': {} },
    flags: newPasswordFlags,
    async run({ auth }, { name }, flags) {
      const password = await passwordFrom(flags.newPasswordFile, newPassword, name);
      await done(auth.setPassword(name, password), flags);
    },
  }),
  clientCommand('grant', {
    help: 'Give a user a role.',
    examples: ['user grant ann reader'],
    args: { '<name>': {}, '<role>': {} },
    run: ({ auth }, { name, role }, flags) => done(auth.grantRole(name, role), flags),
  }),
  clientCommand('revoke', {
    help: 'Take a role from a user.',
    examples: ['user revoke ann reader'],
    args: { '<name>': {}, '<role>': {} },
    run: ({ auth }, { name, role }, flags) => done(auth.revokeRole(name, role), flags),
  }),
  clientCommand('ls', {
    help: 'Print all users and their roles.',
    examples: ['user ls'],
    alias: 'list',
    async run({ auth }, _, { output }) {
      const { users } = await auth.status();
      const rows = users.map((u) => [u.name, u.hasPassword ? 'yes' : 'no', u.roles.join(' ')]);
      if (output === 'table') print(table(['USER', 'PASSWORD', 'ROLES'], rows));
      else for (const each of users) print(JSON.stringify(each));
    },
  }),
]);

export const role = group('role', 'Manage roles and their permissions.', [
  clientCommand('add', {
    help: 'Add a role.',
    examples: ['role add reader'],
    args: { '<name>': {} },
    run: ({ auth }, { name }, flags) => done(auth.addRole(name), flags),
  }),
  clientCommand('remove', {
    help: 'Remove a role, also from its users.',
    examples: ['role remove reader'],
    alias: 'delete',
    args: { '<name>': {} },
    run: ({ auth }, { name }, flags) => done(auth.removeRole(name), flags),
  }),
  clientCommand('grant', {
    help: 'Let a role read or write keys. The prefix "" covers all keys.',
    examples: ['role grant reader read app/ --prefix'],
    args: {
      '<name>': { help: 'This role gets the permission.' },
      '<access>': { help: 'The access is read, write, or both (also spelled readwrite).' },
      '[key]': { help: 'The permission covers this key, or begins at it.' },
    },
    flags: rangeFlags,
    run: ({ auth }, { name, access, key }, flags) =>
      done(
        auth.grantPermission(name, access.toLowerCase() as AccessName, keysOf(key, flags)),
        flags,
      ),
  }),
  clientCommand('revoke', {
    help: "Remove a role's permission for exactly these keys.",
    examples: ['role revoke reader app/ --prefix'],
    args: { '<name>': {}, '[key]': {} },
    flags: rangeFlags,
    run: ({ auth }, { name, key }, flags) =>
      done(auth.revokePermission(name, keysOf(key, flags)), flags),
  }),
  clientCommand('ls', {
    help: 'Print all roles and their permissions.',
    examples: ['role ls'],
    alias: 'list',
    async run({ auth }, _, { output }) {
      const { roles } = await auth.status();
      if (output === 'table') return print(tableOfRoles(roles));
      for (const { name, permissions } of roles) {
        print(JSON.stringify({ name, permissions: permissions.map(textOf) }));
      }
    },
  }),
]);

export const auth = group('auth', 'Turn access control on or off.', [
  clientCommand('enable', {
    help: 'Turn authentication on.',
    examples: ['auth enable'],
    run: ({ auth }, _, flags) => done(auth.enable(), flags),
  }),
  clientCommand('apply', {
    help: 'Set users and roles as a YAML or JSON file says, and turn authentication on.',
    examples: ['auth apply users.yaml'],
    args: { '<file>': {} },
    flags: {
      '--prune': {
        help: 'Remove the users and roles that the file does not name.',
        default: false,
        variable: false,
      },
    },
    async run({ auth }, { file }, flags) {
      const { parseConfig } = await import('../flags/config-settings.js');
      const { applyAccounts, declaredAccounts } = await import(
        '../../copy/import/declared-accounts.js'
      );
      const text = isStdin(file)
        ? decodeText(await readStdin('the users'), 'stdin')
        : readTextFile(file, file);
      const wanted = await Promise.try(() =>
        declaredAccounts(parseConfig(text, file), (path) => passwordFrom(path, 'passwordFile', '')),
      ).catch((thrown: unknown) => {
        const { reason, message, metadata } = KeychainError.from(thrown);
        throw new KeychainError(reason, `${isStdin(file) ? 'stdin' : file}: ${message}`, metadata);
      });
      await done(
        applyAccounts(wanted, auth, {
          prune: flags.prune,
          hasCertificate: flags.cert !== undefined,
        }),
        flags,
      );
    },
  }),
  clientCommand('rotate', {
    help: 'Invalidate all tokens, by a new key for their signatures. Clients log in again.',
    examples: ['auth rotate --user root'],
    run: ({ auth }, _, flags) => done(auth.rotate(), flags),
  }),
  clientCommand('disable', {
    help: 'Turn authentication off.',
    examples: ['auth disable --user root'],
    run: ({ auth }, _, flags) => done(auth.disable(), flags),
  }),
  clientCommand('status', {
    help: 'Print whether authentication is on, and who you are.',
    examples: ['auth status --user ann'],
    async run({ auth }, _, { output }) {
      const status = await auth.status();
      if (output === 'json') return print(authJson(status));
      const { enabled, caller, isRoot, users, roles } = status;
      const own = users.find(({ name }) => name === caller)?.roles.join(' ') ?? '';
      print(enabled ? 'requests need a user' : 'requests need no user');
      if (caller !== '') print(`you are ${caller}, with the roles: ${own || 'none'}`);
      if (isRoot) print(`${users.length} users, ${roles.length} roles`);
    },
  }),
]);

export async function done(change: Promise<void>, { output }: ClientFlags): Promise<void> {
  await change;
  print(output === 'json' ? '{}' : 'done');
}

type RangeFlags = FlagsOf<typeof rangeFlags>;

/** Throws BAD_REQUEST where a flag would be ignored: the permission would cover other keys than the user named. */
function keysOf(key: string | undefined, { prefix, to, fromKey }: RangeFlags): PermittedKeys {
  if ([prefix, to !== undefined, fromKey].filter(Boolean).length > 1) {
    throw new KeychainError('BAD_REQUEST', 'give only one of --prefix, --to and --from-key');
  }
  if (key === undefined) {
    const message = "permissions need a key; for all keys, write '' --prefix";
    throw new KeychainError('BAD_REQUEST', message);
  }
  if (prefix) return { prefix: key };
  if (to !== undefined) return { from: key, to };
  return fromKey ? { from: key } : { key };
}

function tableOfRoles(roles: readonly Role[]): string {
  return table(
    ['ROLE', 'PERMISSION'],
    roles.flatMap(({ name, permissions }) => {
      const lines = permissions.map((each) => [name, textOf(each)]);
      return lines.length === 0 ? [[name, 'none']] : lines;
    }),
  );
}

const accessNames = { [Access.READ]: 'read', [Access.WRITE]: 'write', [Access.READ_WRITE]: 'both' };

function textOf({ access, from, to }: Permission): string {
  const name = access === Access.UNSPECIFIED ? '' : accessNames[access];
  const key = (bytes: Uint8Array): string => shown(bytes, 80);
  if (to === undefined)
    return from.byteLength === 0 ? `${name} all keys` : `${name} from ${key(from)} on`;
  if (equalBytes(to, keyAlone(from).to ?? noBytes)) return `${name} ${key(from)}`;
  if (equalBytes(to, endOf(from) ?? noBytes)) return `${name} prefix ${key(from)}`;
  return `${name} from ${key(from)} to ${key(to)}`;
}
