import { Command } from 'commander';
import { shown } from '../../../tools/log/text.js';
import { authJson } from '../../api/json/auth-json.js';
import { keyAlone } from '../../auth/need.js';
import { equalBytes, noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import type { AccessName, KeychainClient, PermittedKeys } from '../../client/client.js';
import { Access, type Permission, type Role } from '../../gen/keychaindb/v1/auth.js';
import type { UserStatus } from '../../gen/keychaindb/v1/kv.js';
import { explicitFlag, flag } from '../flags/options.js';
import { passwordFrom } from '../terminal/password.js';
import { table } from '../terminal/table.js';
import { client, verb } from './client-command.js';
import { type ClientFlags, print, withClient } from './verbs.js';

interface NewPasswordFlags extends ClientFlags {
  readonly newPasswordFile?: string;
  /** False: `--no-password`. */
  readonly password?: boolean;
}

interface RangeFlags extends ClientFlags {
  readonly prefix: boolean;
  readonly to?: string;
  readonly fromKey: boolean;
}

const newPassword = '--new-password-file';

function withNewPassword(command: Command): Command {
  return command.addOption(
    flag(`${newPassword} <file>`, 'its first line is the password; -: stdin'),
  );
}

/** Users, roles, and whether they are needed. */
export function auth(): readonly Command[] {
  return [users(), roles(), needs()];
}

function users(): Command {
  const command = new Command('user').description('users, who have rights by their roles');
  command.addCommand(
    withNewPassword(client('add', 'add a user').argument('<name>'))
      .addOption(flag('--no-password', 'the user needs a certificate, until it has one'))
      .action(verb(addUser)),
  );
  command.addCommand(
    client('remove', 'remove a user, and invalidate the user’s tokens')
      .alias('delete')
      .argument('<name>')
      .action(verb((name: string, flags: ClientFlags) => change(flags, (a) => a.removeUser(name)))),
  );
  command.addCommand(
    withNewPassword(client('passwd', 'change the password of a user').argument('<name>')).action(
      verb(setPassword),
    ),
  );
  command.addCommand(
    client('grant', 'give a user a role')
      .arguments('<name> <role>')
      .action(
        verb((name: string, role: string, flags: ClientFlags) =>
          change(flags, (a) => a.grantRole(name, role)),
        ),
      ),
  );
  command.addCommand(
    client('revoke', 'take a role from a user')
      .arguments('<name> <role>')
      .action(
        verb((name: string, role: string, flags: ClientFlags) =>
          change(flags, (a) => a.revokeRole(name, role)),
        ),
      ),
  );
  command.addCommand(
    client('ls', 'print all users and their roles').alias('list').action(verb(listUsers)),
  );
  return command;
}

function roles(): Command {
  const command = new Command('role').description('roles: permissions for ranges of keys');
  command.addCommand(
    client('add', 'add a role')
      .argument('<name>')
      .action(verb((name: string, flags: ClientFlags) => change(flags, (a) => a.addRole(name)))),
  );
  command.addCommand(
    client('remove', 'remove a role, also from its users')
      .alias('delete')
      .argument('<name>')
      .action(verb((name: string, flags: ClientFlags) => change(flags, (a) => a.removeRole(name)))),
  );
  command.addCommand(
    ranged(
      client('grant', 'let a role read or write keys').arguments('<name> <access> [key]'),
    ).action(
      verb((name: string, access: string, key: string | undefined, flags: RangeFlags) =>
        change(flags, (a) => a.grantPermission(name, access as AccessName, keysOf(key, flags))),
      ),
    ),
  );
  command.addCommand(
    ranged(
      client('revoke', 'take a permission for exactly these keys').arguments('<name> [key]'),
    ).action(
      verb((name: string, key: string | undefined, flags: RangeFlags) =>
        change(flags, (a) => a.revokePermission(name, keysOf(key, flags))),
      ),
    ),
  );
  command.addCommand(
    client('ls', 'print all roles and their permissions').alias('list').action(verb(listRoles)),
  );
  return command;
}

/** Without a key: all keys. */
function ranged(command: Command): Command {
  return command
    .addOption(explicitFlag('--prefix', 'all keys with this prefix').default(false))
    .addOption(flag('--to <key>', 'the keys before this one'))
    .addOption(flag('--from-key', 'all keys from this one on').default(false));
}

/** Throws BAD_REQUEST where a flag would be ignored: the permission would cover other keys than the user named. */
function keysOf(key: string | undefined, { prefix, to, fromKey }: RangeFlags): PermittedKeys {
  if ([prefix, to !== undefined, fromKey].filter(Boolean).length > 1) {
    throw new KeychainError('BAD_REQUEST', 'give only one of --prefix, --to and --from-key');
  }
  if (key === undefined && (prefix || fromKey || to !== undefined)) {
    const message = "--prefix, --to and --from-key need a key; '' stands for the first of all keys";
    throw new KeychainError('BAD_REQUEST', message);
  }
  if (key === undefined) return {};
  if (prefix) return { prefix: key };
  if (to !== undefined) return { from: key, to };
  return fromKey ? { from: key } : { key };
}

function needs(): Command {
  const command = new Command('auth').description('whether the cluster needs users');
  command.addCommand(
    client('enable', 'turn authentication on').action(
      verb((flags: ClientFlags) => change(flags, (a) => a.enable())),
    ),
  );
  command.addCommand(
    client('disable', 'turn authentication off').action(
      verb((flags: ClientFlags) => change(flags, (a) => a.disable())),
    ),
  );
  command.addCommand(
    client('status', 'print whether authentication is on, and who you are').action(verb(show)),
  );
  return command;
}

function change(
  flags: ClientFlags,
  work: (auth: KeychainClient['auth']) => Promise<void>,
): Promise<number> {
  return withClient(flags, async ({ auth }) => {
    await work(auth);
    print(flags.output === 'json' ? '{}' : 'done');
    return exitCodes.ok;
  });
}

function addUser(name: string, flags: NewPasswordFlags): Promise<number> {
  return change(flags, async (auth) => {
    const { newPasswordFile: file, password: hasPassword = true } = flags;
    if (!hasPassword && file !== undefined) {
      throw new KeychainError('BAD_REQUEST', `give only one of --no-password and ${newPassword}`);
    }
    await auth.addUser(name, hasPassword ? await passwordFrom(file, newPassword, name) : undefined);
  });
}

function setPassword(name: string, flags: NewPasswordFlags): Promise<number> {
  return change(flags, async (auth) => {
    await auth.setPassword(name, await passwordFrom(flags.newPasswordFile, newPassword, name));
  });
}

function show(flags: ClientFlags): Promise<number> {
  return withClient(flags, async ({ auth }) => {
    const status = await auth.status();
    const { enabled, caller, isRoot, users, roles } = status;
    if (flags.output === 'json') print(authJson(status));
    else {
      const own = users.find(({ name }) => name === caller)?.roles.join(' ') ?? '';
      print(enabled ? 'requests need a user' : 'requests need no user');
      if (caller !== '') print(`you are ${caller}, with the roles: ${own || 'none'}`);
      if (isRoot) print(`${users.length} users, ${roles.length} roles`);
    }
    return exitCodes.ok;
  });
}

function listUsers(flags: ClientFlags): Promise<number> {
  return withClient(flags, async ({ auth }) => {
    const { users } = await auth.status();
    if (flags.output === 'table') print(tableOfUsers(users));
    else for (const each of users) print(JSON.stringify(each));
    return exitCodes.ok;
  });
}

function tableOfUsers(users: readonly UserStatus[]): string {
  return table(
    ['USER', 'PASSWORD', 'ROLES'],
    users.map(({ name, hasPassword, roles }) => [
      name,
      hasPassword ? 'yes' : 'no',
      roles.join(' '),
    ]),
  );
}

function listRoles(flags: ClientFlags): Promise<number> {
  return withClient(flags, async ({ auth }) => {
    const status = await auth.status();
    if (flags.output === 'table') print(tableOfRoles(status.roles));
    else
      for (const { permissions, name } of status.roles) {
        print(JSON.stringify({ name, permissions: permissions.map(textOf) }));
      }
    return exitCodes.ok;
  });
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
  return `${name} from ${key(from)} to ${key(to)}`;
}
