import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';

/*
 * Runs a command so that it can be stopped with all that it has started. A process group of its own would cut the command off from the
 * terminal, so its offspring are found in /proc: by their parents, and by a variable that orphans still have. Without /proc only the
 * command is stopped.
 */

const pollMs = 20;

/**
 * Stops the command ($1) and the processes with its variable ($2) if its stdin ends without a line: then this process was killed. A shell
 * waits in little memory.
 */
const watchdog = `read -r line && exit
for signal in TERM KILL; do
  kill -s $signal $1 $(grep -lsF "$2" /proc/[0-9]*/environ | cut -d/ -f3)
  sleep 1
done`;

export class Offspring {
  readonly command: ChildProcess;
  readonly #variable: string;
  /** The start time of each process that was found, by pid: a pid is used again. */
  #known: ReadonlyMap<number, string> = new Map();
  readonly #watchdog: ChildProcess | undefined;

  constructor(program: string, args: readonly string[], env: NodeJS.ProcessEnv) {
    // The name differs for each command, so that nested commands have all their variables.
    const name = `KEYCHAINDB_RUN_${randomUUID().replaceAll('-', '')}`;
    this.#variable = `${name}=1`;
    this.command = spawn(program, args, { stdio: 'inherit', env: { ...env, [name]: '1' } });
    const { pid } = this.command;
    if (pid === undefined) return;
    this.#watchdog = spawn('/bin/sh', ['-c', watchdog, 'sh', `${pid}`, this.#variable], {
      stdio: ['pipe', 'ignore', 'ignore'],
      env: { PATH: process.env['PATH'] },
      detached: true,
    });
    // An image may have no shell.
    for (const each of [this.#watchdog, this.#watchdog.stdin]) each?.on('error', () => undefined);
  }

  /** Signals only the command, which may stop its children in its own way. */
  signal(signal: NodeJS.Signals): void {
    // Children without the variable can't be found once their parent has exited.
    this.#find();
    this.command.kill(signal);
  }

  /** Sends SIGTERM, and SIGKILL to those that are left after `graceMs`. Resolves when none is left that this user may signal. */
  async stop(graceMs: number): Promise<void> {
    const killAt = performance.now() + graceMs;
    const send = (signal: NodeJS.Signals | 0): boolean =>
      this.#find().filter((pid) => orElse(() => process.kill(pid, signal), false)).length > 0;
    for (let isLeft = send('SIGTERM'); isLeft;) {
      await setTimeout(pollMs);
      isLeft = send(performance.now() < killAt ? 0 : 'SIGKILL');
    }
    if (this.#watchdog?.stdin?.writable) this.#watchdog.stdin.end('\n');
  }

  #find(): readonly number[] {
    const all = processes(this.#variable);
    const { pid: own, exitCode, signalCode } = this.command;
    const found = new Set(own !== undefined && (exitCode ?? signalCode) === null ? [own] : []);
    for (const { pid, startedAt, isMarked } of all)
      if (isMarked || this.#known.get(pid) === startedAt) found.add(pid);
    for (const member of found)
      for (const { pid, parent } of all) if (parent === member) found.add(pid);
    // In a container without an init process, nobody reaps an orphan.
    for (const { pid, hasEnded } of all) if (hasEnded) found.delete(pid);
    this.#known = new Map(all.filter(({ pid }) => found.has(pid)).map((p) => [p.pid, p.startedAt]));
    return [...found];
  }
}

interface Process {
  readonly pid: number;
  readonly parent: number;
  readonly startedAt: string;
  readonly hasEnded: boolean;
  readonly isMarked: boolean;
}

/** @param variable NAME=VALUE, which marks a process */
function processes(variable: string): readonly Process[] {
  return orElse(() => readdirSync('/proc'), [])
    .filter((name) => /^\d+$/.test(name))
    .map((name) => {
      const read = (file: string): string =>
        orElse(() => readFileSync(`/proc/${name}/${file}`, 'utf8'), '');
      const fields = read('stat')
        .replace(/^.*\) /s, '')
        .split(' ');
      const { 0: state, 1: parent, 19: startedAt = '' } = fields;
      const isMarked = read('environ').split('\0').includes(variable);
      const hasEnded = state === 'Z';
      return { pid: Number(name), parent: Number(parent), startedAt, hasEnded, isMarked };
    });
}

/** A process may end at any moment, or belong to another user. */
function orElse<Result>(work: () => Result, otherwise: Result): Result {
  try {
    return work();
  } catch {
    return otherwise;
  }
}
