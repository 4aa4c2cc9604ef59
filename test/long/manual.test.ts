/*
 * An operator follows the manual from three empty machines on. A machine is a directory and a loopback address. The test stands in for
 * systemd, scp and the users of the system; all other commands run as they are written, at a terminal.
 */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import t, { type Test } from 'tap';
import { freePorts } from '../../src/net/socket/free-ports.js';
import { until } from '../../tools/lab/base/until.js';
import { Program } from '../../tools/lab/programs/program.js';
import { runProgram } from '../support/commands.js';
import { commandsOf, documentAt, samplesOf } from '../support/manual-pages.js';
import { needs } from '../support/programs.js';
import { root } from '../support/release-builds.js';

const dir = mkdtempSync(join(tmpdir(), 'manual-'));
const servers = ['s1', 's2', 's3'];
const own = 'own';
const shownPorts = ['7400', '7100', '7401', '7101'];
const ports = await freePorts(shownPorts.length);
const running = new Map<string, Program>();
/** The operator's `export` lines so far. */
const exported: string[] = [];

mkdirSync(join(dir, own));
symlinkSync(join(root, 'keychaindb'), join(dir, 'keychaindb'));
for (const id of servers) mkdirSync(join(dir, id, 'etc/keychaindb'), { recursive: true });
t.teardown(async () => {
  await Promise.all([...running.values()].map((program) => program.stop()));
  rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
});

function scriptFor(machine: string, commands: string): string {
  const adapted = commands
    .replace('ID=s1', `ID=${machine}`)
    .replaceAll(/(?<=[ "])\/(etc|var)\//g, `${dir}/${machine}$&`)
    .replaceAll('/mnt/', `${dir}$&`)
    .replace(/scp (.*) root@10\.0\.0\.\$n:/, (_, files) => `cp ${files} ${dir}/s$n`)
    .replaceAll(/^(chown|systemctl) .*| -o keychaindb|runuser -u keychaindb -- /gm, '')
    .replaceAll('"0.0.0.0', `"127.0.0.${machine.slice(1)}`)
    .replaceAll('10.0.0.', '127.0.0.')
    .replaceAll(/:(7[14]0[01])\b/g, (_, port) => `:${ports[shownPorts.indexOf(port)]}`);
  return `set -e; cd ${dir}/${machine}; PATH=${dir}:$PATH\n${adapted}`;
}

/** The output as the machines of the manual would give it. */
async function run(machine: string, commands: string): Promise<{ code: number; output: string }> {
  const script = scriptFor(machine, [...(machine === own ? exported : []), commands].join('\n'));
  const env = { SHELL: '/bin/sh', KEYCHAINDB_TIMEOUT: '60s' };
  const { code, stdout } = await runProgram(['script', '-qec', script, '/dev/null'], { env });
  // A progress bar is overwritten from the first column on.
  const lines = stdout.split(/\r?\n/).map((line) => line.split('\u001b[1G').at(-1));
  const output = stripVTControlCharacters(lines.join('\n'))
    .replaceAll(/^(still waiting|asking the servers).*/gm, '')
    .replaceAll(join(root, 'keychaindb'), 'keychaindb')
    .replaceAll(new RegExp(`${dir}(/s\\d|/${own})?`, 'g'), '')
    .replaceAll(
      /127\.0\.0\.(\d):(\d+)/g,
      (_, host, port) => `10.0.0.${host}:${shownPorts[ports.indexOf(Number(port))]}`,
    );
  return { code, output };
}

function start(machine: string, command: string): void {
  const script = scriptFor(
    machine,
    [...(machine === own ? exported : []), `exec ${command}`].join('\n'),
  );
  running.set(machine, new Program(['sh', '-c', script], join(dir, `${machine}.log`)));
}

function startUnit(id: string): void {
  mkdirSync(join(dir, id, 'var/lib/keychaindb'), { recursive: true, mode: 0o700 });
  start(
    id,
    /^ExecStart=.*?(keychaindb server .*)/m.exec(
      documentAt('packaging/systemd/keychaindb.service'),
    )?.[1] ?? '',
  );
}

/** A text without what differs from run to run: the order of the servers, times, ids, counters, and the breaks of lines. */
function lasting(text: string): string {
  return text
    .replaceAll(/, leader|(?<=Z) +\d+$|(?<=down +- +)[\d.]+$/gm, '')
    .replaceAll(
      /\b(s\d(-\d)?|head|middle|tail|10\.0\.0\.\d|[\d-]+T[\d:.]+Z|[\da-f]{8,}|(epoch|term|entry) \d+|[\d.]+ (s|objects))\b/g,
      '*',
    )
    .replaceAll(/\s+/g, ' ')
    .trim();
}

/** `…` stands for output that the page leaves out. */
function patternOf(shown: readonly string[]): RegExp {
  const parts = lasting(shown.join('\n')).split(/ ?… ?/);
  return new RegExp(`^${parts.map((part) => part.replaceAll(/[^\w ]/g, '\\$&')).join('.*')}$`);
}

async function type(
  t: Test,
  machine: string,
  [command = '', ...shown]: readonly string[],
): Promise<void> {
  if (command.startsWith('export ')) return void exported.push(command);
  if (command.endsWith(' &')) return start(machine, command.slice(0, -2));
  let ran = await run(machine, command);
  const fits = (): boolean => ran.code === 0 && patternOf(shown).test(lasting(ran.output));
  // Heartbeats and the archive follow a moment after the command before.
  if (!fits() && / status\b/.test(command)) {
    const again = async (): Promise<boolean> => {
      ran = await run(machine, command);
      return fits();
    };
    await until(command, again, 60_000, 500).catch(() => undefined);
  }
  t.ok(fits(), command, { ...ran, shown });
}

async function follow(t: Test, page: string): Promise<void> {
  const samples = samplesOf(documentAt(`docs/${page}`));
  t.ok(samples.length > 0, page);
  for (const sample of samples) {
    const { language, text } = sample;
    const [, named] = /^# On (.*), as root/.exec(text) ?? [];
    for (const machine of named === 'each server' ? servers : (named?.split(' and ') ?? [own])) {
      if (/^systemctl stop/m.test(text)) await running.get(machine)?.stop('SIGTERM');
      // An `sh` sample shows no output.
      const commands =
        language === 'sh' ? [[text.replace('10m ago', '0s ago'), '…']] : commandsOf(sample);
      for (const command of commands) await type(t, machine, command);
      if (/^systemctl (start|enable --now)/m.test(text)) startUnit(machine);
    }
  }
}

t.test(
  'the procedures of the manual print what it shows',
  needs('script', 'openssl'),
  async (t) => {
    for (const page of ['deploy.md', 'backup.md', 'auth.md', 'security.md', 'undo.md'])
      await follow(t, page);
    const asApp = '--cert certs/app.crt --key certs/app.key';
    await type(t, own, [`! keychaindb chain length 3 ${asApp}`, 'NOT_PERMITTED…']);
    await type(t, own, [
      `keychaindb chain length 3 ${asApp} --user root --password-file root.txt`,
      '…',
    ]);
    await type(t, own, ['keychaindb chain length 0', '…']);

    await running.get('s3')?.stop();
    await follow(t, 'status.md');

    await follow(t, 'restore.md');
    await running.get(own)?.stop();
    await type(t, own, [`keychaindb get app/limit ${asApp}`, '10']);
    await type(t, own, [`! keychaindb get other ${asApp}`, 'NOT_PERMITTED…']);

    await Promise.all(['s2', 's3'].map((id) => running.get(id)?.stop()));
    for (const id of ['s2', 's3']) rmSync(join(dir, id, 'var'), { recursive: true });
    await follow(t, 'recovery.md');
  },
);
