import { equalBytes, toHex } from '../../base/bytes.js';
import { every, systemClock } from '../../base/clock.js';
import { isUnanswered, KeychainError } from '../../base/errors.js';
import { Progress } from '../../base/progress.js';
import { repeat } from '../../base/sequences.js';
import { say } from '../../base/terminal-text.js';
import type { KeychainClient } from '../../client/client.js';
import { copyLocalState } from '../../copy/backup/local-copy.js';
import { CoordinatorService, type View } from '../../gen/keychaindb/v1/coordinator.js';
import { type RecoveryPlan, RecoveryService } from '../../gen/keychaindb/v1/recovery.js';
import { isShort } from '../../model/view.js';
import { SocketNetwork } from '../../net/dial/network.js';
import { TransportError } from '../../rpc/network.js';
import { command, type FlagsOf } from '../flags/command.js';
import { confirm } from '../terminal/input.js';
import { print } from '../terminal/output.js';
import { clientFlags, connectorAs, connectorOf, exitIfUnreachable } from './client-command.js';
import { saveTo } from './snapshot-verbs.js';

/* `keychaindb recover`: the operator's side of R36. The servers decide: see src/server/recovery-plan.ts. */

const recoverFlags = {
  ...clientFlags,
  '--timeout <time>': {
    ...clientFlags['--timeout <time>'],
    help: 'Give up if one step takes this long.',
    default: 30_000,
    defaultText: '30s',
  },
  '--backup-file <file>': {
    help: 'Save the backup of the kept data in this file. The default is keychaindb-TIME.backup.',
  },
  '--no-backup': { help: 'Save no backup first.', variable: false },
  '--dry-run': { help: 'Only show what would be kept and lost.', variable: false },
  '-y, --yes': { help: 'Confirm that the lost servers are stopped.', variable: false },
} as const;

type RecoverFlags = FlagsOf<typeof recoverFlags>;

/** Milliseconds that a server may take to show that it runs, and to ask all others. */
const reachMs = 2_000;
const planMs = 8_000;
/** A login waits for the chain for half of this time, and then asks any node. */
const loginMs = 5_000;
/** Milliseconds between two attempts, and between two messages about a long step. */
const pauseMs = 200;
const noticeMs = 4_000;

export const recover = command('recover', {
  help: 'Make a working cluster of the servers that are left after a lost quorum. This may lose writes.',
  flags: recoverFlags,
  examples: ['recover --endpoints 10.0.0.1:7400 --dry-run', 'recover --endpoints 10.0.0.1:7400'],
  async run(_, flags) {
    exitIfUnreachable(flags);
    const servers = new Survivors(flags, await connectorAs({ ...flags, timeout: loginMs }));
    try {
      const { plan, endpoint } = await servers.plan();
      for (const line of planText(plan)) say(line);
      const done = flags.dryRun === true ? {} : await carryOut(plan, endpoint, servers, flags);
      const { kept, copy, wasServing, rejoining, lost } = plan;
      const result = { kept, revision: copy?.revision, wasServing, rejoining, lost, ...done };
      if (flags.output === 'json') print(JSON.stringify(result));
    } finally {
      servers.close();
    }
  },
});

function planText({ kept, copy, wasServing, rejoining, lost }: RecoveryPlan): readonly string[] {
  const time = copy?.lastAt ? ` of ${new Date(copy.lastAt).toISOString()}` : '';
  return [
    `keeps: the copy of ${kept}, through revision ${copy?.revision}${time}`,
    wasServing
      ? `may lose: no acknowledged write, unless the lost servers went on without ${kept} after that`
      : `may lose: every later write, even if it was acknowledged: ${kept} was not serving`,
    ...(copy?.damage ? [`warning: this copy is damaged: ${copy.damage}`] : []),
    ...(rejoining.length > 0 ? [`resyncs: ${rejoining.join(', ')}`] : []),
    ...(lost.length > 0 ? [`gives up: ${lost.join(', ')}`] : []),
  ];
}

async function carryOut(
  plan: RecoveryPlan,
  endpoint: string,
  servers: Survivors,
  flags: RecoverFlags,
): Promise<object> {
  const { kept } = plan;
  const lost = plan.lost.join(', ');
  const stopped = lost
    ? `these servers are stopped, not only cut off: ${lost}`
    : 'no other server of this cluster runs';
  const demand = `Make sure that ${stopped}. Otherwise there will be two clusters.`;
  if (flags.yes !== true && !(process.stdin.isTTY && process.stderr.isTTY))
    throw new KeychainError('BAD_REQUEST', `nothing was changed. ${demand} Then add --yes`);
  await confirm(demand, flags);
  const backup =
    flags.backup === false ? undefined : await saveBackup(servers.client(endpoint), kept, flags);
  await servers.begin(plan, endpoint);
  const view = await servers.recovered(plan, endpoint);
  const clusterId = toHex(view.clusterId);
  const writes = isShort(view)
    ? `takes writes once ${view.minCopies} servers have the data (\`keychaindb wait\`)`
    : 'takes writes';
  say(
    `recovered: ${kept} ${writes}, as cluster ${clusterId}. Watches have to list their keys again`,
  );
  if (lost)
    say(
      `while ${kept} runs, start ${lost} as usual (an empty one needs ${kept} in its --cluster), or remove each with \`keychaindb member remove\``,
    );
  return { backup, clusterId };
}

async function saveBackup(
  client: KeychainClient,
  node: string,
  { backupFile }: RecoverFlags,
): Promise<string> {
  const file =
    backupFile ?? `keychaindb-${new Date().toISOString().replace(/[-:]|\.\d+/g, '')}.backup`;
  const bar = new Progress({ unit: 'keys saved' });
  const progress = (keys: number): void => bar.at(keys);
  try {
    const { end } = await saveTo(file, (write) =>
      copyLocalState({ client, clock: systemClock, write, progress }, node),
    );
    say(`saved: ${file}, ${end.keys} keys as of revision ${end.revision}`);
    return file;
  } catch (thrown) {
    const { reason, message } = KeychainError.from(thrown);
    throw new KeychainError(
      reason,
      `nothing was changed, because the backup failed (see --backup-file and --no-backup): ${message}`,
    );
  }
}

interface Planned {
  readonly plan: RecoveryPlan;
  /** host:port of the planner for clients. */
  readonly endpoint: string;
}

interface Answers {
  readonly plans: readonly Planned[];
  readonly failures: readonly KeychainError[];
}

/** The first refusal, or else an error that `#retried` tries again. */
function noPlan({ failures }: Answers): KeychainError {
  const why = failures.map(({ message }) => message).join('; ');
  const refusal = failures.find((error) => !isUnanswered(error));
  return refusal ?? new KeychainError('NOT_SERVING', `start a server that has data: ${why}`);
}

/** @param failures of all addresses that may be those of the kept server */
function withoutKept(kept: string, failures: readonly KeychainError[]): KeychainError {
  const refusal = failures.find((error) => !isUnanswered(error));
  if (refusal !== undefined)
    return new KeychainError(
      refusal.reason,
      `${kept} has the best copy, and --endpoints must reach it. A server refuses: ${refusal.message}`,
    );
  const why = [...new Set(failures.map(({ message }) => `; ${message}`))].join('');
  return new KeychainError(
    'BAD_REQUEST',
    `${kept} has the best copy, and has not answered: --endpoints must reach it${why}`,
  );
}

/** The connections of the command. */
class Survivors {
  readonly #flags: RecoverFlags;
  readonly #connect: (endpoints: readonly string[]) => KeychainClient;
  readonly #network: SocketNetwork;
  readonly #clients = new Map<string, KeychainClient>();

  constructor(flags: RecoverFlags, connect: (endpoints: readonly string[]) => KeychainClient) {
    this.#flags = flags;
    this.#connect = connect;
    this.#network = new SocketNetwork(undefined, connectorOf(flags));
  }

  client(endpoint: string): KeychainClient {
    const client = this.#clients.get(endpoint) ?? this.#connect([endpoint]);
    this.#clients.set(endpoint, client);
    return client;
  }

  /** The plan as the kept server has made it. */
  plan(): Promise<Planned> {
    const isKept = ({ plan }: Planned): boolean => plan.planner === plan.kept;
    return this.#retried('asking the servers', async () => {
      const named = await this.#plansAt(this.#flags.endpoints);
      const { plans } = named;
      const plan = plans[0]?.plan;
      if (plan === undefined) throw noPlan(named);
      if (
        plans.some(
          (other) =>
            other.plan.kept !== plan.kept || !equalBytes(other.plan.clusterId, plan.clusterId),
        )
      ) {
        const planners = plans.map((each) => each.plan.planner).join(', ');
        const message = `${planners} would keep different copies: check that they are of one cluster, and reach each other`;
        throw new KeychainError('CHANGE_PENDING', message);
      }
      const advertised = (plan.copy?.clientUrls ?? []).map((url) =>
        url.replace(/^\w+:\/\/|\/$/g, ''),
      );
      const further = plans.some(isKept) ? named : await this.#plansAt(advertised);
      const found = further.plans.find(isKept);
      if (found !== undefined && equalBytes(found.plan.clusterId, plan.clusterId)) return found;
      throw withoutKept(plan.kept, [...further.failures, ...named.failures]);
    });
  }

  /** Is sent once. If its response is lost, `recovered` finds out what has happened. */
  async begin(plan: RecoveryPlan, endpoint: string): Promise<void> {
    await this.#call(endpoint, plan).catch((error: unknown) => {
      if (!(error instanceof TransportError && error.wasSent)) throw error;
    });
  }

  /** Resolves with the view of the new cluster, when its chain answers or waits for a further copy, which can take minutes. */
  async recovered({ kept, clusterId: former }: RecoveryPlan, endpoint: string): Promise<View> {
    const client = this.client(endpoint);
    const options = { timeoutMs: 2_000 };
    try {
      return await this.#retried(`${kept} restarts`, async () => {
        const view = await client.members(options);
        if (equalBytes(view.clusterId, former))
          throw new KeychainError('CHANGE_PENDING', 'it is in its former cluster');
        if (!isShort(view)) await client.auth.status(options);
        return view;
      });
    } catch (thrown) {
      const message = `${kept} was told to recover, and does not serve yet (${KeychainError.from(thrown).message}): see its log, and \`keychaindb status\``;
      throw new KeychainError('OUTCOME_UNKNOWN', message);
    }
  }

  close(): void {
    this.#network.close();
    for (const client of this.#clients.values()) client.close();
  }

  /** One refusal of the recovery is enough: that server may reach a quorum that the others are cut off from, or a later archive. */
  async #plansAt(endpoints: readonly string[]): Promise<Answers> {
    const failures: KeychainError[] = [];
    const asking = endpoints.map(async (endpoint) => {
      try {
        // A login would go on trying a lost server until its deadline.
        await this.#network
          .call(endpoint, CoordinatorService.getMembers, { stale: true }, { timeoutMs: reachMs })
          .catch((error: KeychainError) => {
            if (
              error.reason === 'TLS_FAILED' ||
              (error instanceof TransportError && !error.wasSent)
            )
              throw error;
          });
        return [{ endpoint, plan: await this.#call(endpoint, undefined) }];
      } catch (thrown) {
        const error = KeychainError.from(thrown);
        if (['BAD_REQUEST', 'CHANGE_PENDING', 'CONDITION_FAILED'].includes(error.reason))
          throw error;
        failures.push(error);
        return [];
      }
    });
    return { plans: (await Promise.all(asking)).flat(), failures };
  }

  async #call(endpoint: string, confirmed: RecoveryPlan | undefined): Promise<RecoveryPlan> {
    const token = await this.client(endpoint).token();
    const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
    return this.#network.call(
      endpoint,
      RecoveryService.recover,
      { confirmed },
      { timeoutMs: planMs, headers },
    );
  }

  async #retried<Result>(step: string, attempt: () => Promise<Result>): Promise<Result> {
    const deadline = systemClock.monotonic() + this.#flags.timeout;
    let last: KeychainError | undefined;
    const stopNotices = every(systemClock, noticeMs, () =>
      say(last ? `${step}: ${last.message}` : step),
    );
    try {
      for await (const _ of repeat(systemClock, pauseMs)) {
        const result = await attempt().catch(KeychainError.from);
        if (!(result instanceof KeychainError)) return result;
        last = result;
        if (!isUnanswered(last) || systemClock.monotonic() > deadline) break;
      }
      throw last;
    } finally {
      stopNotices();
    }
  }
}
