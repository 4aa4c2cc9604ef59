import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { connect, type KeychainClient, KeychainError } from '../../../src/client/client.js';
import { StandbyMode } from '../../../src/gen/keychaindb/v1/auth.js';
import { isServing, nodesOf } from '../../../src/model/view.js';
import { until } from '../base/until.js';
import { Lab } from '../processes/cluster.js';
import type { Caller } from './entrances.js';
import { Transports } from './transports.js';
import { fixture, type Known } from './values.js';

const nodes = ['member', 'workers', 'replica'];
/** The run takes all CPU that it gets, and a failover would only delay it. */
const env = { KEYCHAINDB_DETECTION_MS: '15000', KEYCHAINDB_SLOW_MEMBER_MS: '0' };
const password = 'secret';
const undrawnTerm = 43;
/** The user with rights for the prefix `a` only, and its role. No generated request names it. */
const limited = 'limited';
export const bystanderKey = 'zz/bystander';

/** A member, a member with workers, a replica and a separate proxy, with a state that can be set back and compared. */
export class FuzzedCluster {
  readonly lab: Lab;
  readonly admin: KeychainClient;
  callers: readonly Caller[] = [];
  readonly #transports = new Map<string, Transports>();
  readonly #clients: KeychainClient[] = [];
  readonly #sink = createServer((socket) => socket.destroy());
  #needsUsers = false;

  constructor(lab: Lab) {
    this.lab = lab;
    this.admin = this.client('member', 'root');
  }

  static async plan(): Promise<FuzzedCluster> {
    return new FuzzedCluster(await Lab.plan({ ids: ['member', 'workers'], env }));
  }

  async start(): Promise<void> {
    const { lab } = this;
    await once(this.#sink.listen(0, '127.0.0.1'), 'listening');
    lab.named('workers').flags = ['--workers', '2'];
    const peers = lab.ids.map((id) => lab.peer(id)).join();
    await lab.addServer('replica', { flags: ['--spare'] });
    await lab.addRole('proxy', 'proxy', { group: [`--coordinators=${peers}`] });
    await lab.launch();
    for (const { id, grpc } of lab.processes) this.#transports.set(id, new Transports(grpc));
    this.callers = await this.#callersAs(undefined);
  }

  /** From now on the callers are nobody, a user with few rights, and root. */
  async requireUsers(): Promise<void> {
    const { auth } = this.admin;
    await auth.addRole(limited);
    await auth.grantPermission(limited, 'both', { prefix: 'a' });
    for (const user of ['root', limited]) {
      await auth.addUser(user, password);
      await auth.grantRole(user, user);
    }
    // With users the peer ports close, and a separate proxy gets no cluster key.
    const [crash] = this.crashes();
    if (crash !== undefined) throw new Error(crash);
    const killed = this.lab.kill('proxy');
    this.lab.forget('proxy');
    await killed;
    this.#transports.get('proxy')?.close();
    this.#transports.delete('proxy');
    this.callers = this.callers.filter(({ name }) => !name.endsWith('at proxy'));
    await auth.enable();
    this.#needsUsers = true;
    this.callers = [
      ...this.callers,
      ...(await this.#callersAs(limited)),
      ...(await this.#callersAs('root')),
    ];
  }

  client(id: string, user?: string): KeychainClient {
    const options = { endpoints: [this.lab.named(id).grpc], timeoutMs: 30_000, spreadReads: false };
    const client = connect({ ...options, ...(user !== undefined && { user, password }) });
    this.#clients.push(client);
    return client;
  }

  #callersAs(user: string | undefined): Promise<readonly Caller[]> {
    return Promise.all(
      Array.from(this.#transports, async ([id, transports]) => {
        const client = this.client(id, user);
        const token = await client.token();
        const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
        return { name: `${user ?? 'nobody'} at ${id}`, transports, client, headers };
      }),
    );
  }

  /** Undoes the requests that were accepted. */
  async reset(): Promise<Known> {
    const { admin } = this;
    await this.#leaveStandby();
    const { leases } = await admin.leases.list();
    const quotas = (await admin.quotas.list()).quotas.flatMap(({ quota }) => quota ?? []);
    await Promise.all([
      ...quotas.map(({ prefix }) => admin.quotas.remove(prefix).catch(tolerateRace)),
      ...leases.map(({ id }) => admin.leases.revoke(id).catch(tolerateRace)),
      this.#resetUsers(),
      this.#resetMembers(),
    ]);
    await admin.leases.grant(3_600, { id: fixture.lease }).catch(tolerateRace);
    const puts = fixture.keys.map((put) => ({ put, value: '1' }));
    const { revision } = await admin.txn({ success: [{ deleteRange: { prefix: '' } }, ...puts] });
    return { nodes, revision, address: `127.0.0.1:${(this.#sink.address() as AddressInfo).port}` };
  }

  /** A standby would refuse the bystanders. A change of the mode must name the term, so the term is raised to one that is not drawn. */
  async #leaveStandby(): Promise<void> {
    const { standby } = this.admin;
    for (;;) {
      const { mode, term = 0 } = (await standby.status()).standby ?? {};
      if (mode === StandbyMode.ACTIVE && term >= undrawnTerm) return;
      await standby.change({
        $case: 'mode',
        value: { mode: StandbyMode.ACTIVE, expectedTerm: term },
      });
    }
  }

  async #resetUsers(): Promise<void> {
    const { auth } = this.admin;
    const { users, roles, enabled } = await auth.status();
    if (enabled !== this.#needsUsers)
      throw new Error('a request has turned authentication on or off');
    const isGenerated = ({ name }: { readonly name: string }): boolean =>
      !['root', limited].includes(name);
    await Promise.all([
      ...users.filter(isGenerated).map(({ name }) => auth.removeUser(name).catch(tolerateRace)),
      ...roles.filter(isGenerated).map(({ name }) => auth.removeRole(name).catch(tolerateRace)),
    ]);
    await Promise.all([auth.addUser(fixture.user), auth.addRole(fixture.role)]).catch(tolerateRace);
  }

  async #resetMembers(): Promise<void> {
    const { admin } = this;
    const [view, group, token] = await Promise.all([
      admin.members(),
      admin.status(),
      admin.token(),
    ]);
    if (view.length !== 0) await admin.setChainLength(0);
    if (view.witness !== undefined) await admin.removeMember(view.witness.id);
    for (const { id } of [...view.members, ...view.others])
      if (!nodes.includes(id)) await admin.removeMember(id);
    const init = { method: 'DELETE', headers: token === undefined ? {} : { token } };
    for (const id of Object.keys(group.members)) {
      if (!nodes.includes(id))
        await this.lab.fetch('member', `/v1/cluster/members/${encodeURIComponent(id)}`, init);
    }
  }

  /** All that a request can change, except the key of the bystanders. */
  async state(): Promise<string> {
    const { admin } = this;
    // After a length of 1, the minimum of copies rises by itself when the other member is back.
    const isSettled = async (): Promise<boolean> =>
      nodesOf(await admin.members()).every((m) => !nodes.includes(m.id) || m.spare || isServing(m));
    await until('the members serve', isSettled, 120_000);
    const [{ entries }, { leases }, { authRevision }, { historyFrom }, view, group] =
      await Promise.all([
        admin.range({ keysOnly: true }),
        admin.leases.list(),
        admin.auth.status(),
        admin.history('none'),
        admin.members(),
        admin.status(),
      ]);
    const keys = entries
      .map(({ key, revision }) => `${Buffer.from(key)}@${revision}`)
      .filter((key) => !key.startsWith(bystanderKey));
    const members = [...view.members, ...view.others]
      .map(({ id, drained }) => `${id} ${drained}`)
      .sort();
    return JSON.stringify([
      keys,
      leases.map(({ id }) => id),
      authRevision,
      historyFrom,
      members,
      view.length,
      view.zones,
      view.witness,
      view.minCopies,
      Object.keys(group.members).sort(),
    ]);
  }

  /** A server starts a worker again, so only the stack trace in its log shows that one has died. */
  crashes(): readonly string[] {
    return this.lab.ids.flatMap((id) => {
      const log = this.lab.log(id);
      const at = log.search(/"fatal"|(\n|\\n) +at /);
      if (at < 0 && this.lab.isRunning(id)) return [];
      return `${id} has crashed: ${at < 0 ? log.slice(-1_500) : log.slice(Math.max(0, at - 300), at + 1_200)}`;
    });
  }

  async stop(): Promise<void> {
    for (const each of [...this.#clients, ...this.#transports.values(), this.#sink]) each.close();
    await this.lab.stop();
  }
}

/** A lease may expire, and a request that was cancelled may still run. */
function tolerateRace(thrown: unknown): void {
  if (!/_(NOT_FOUND|EXISTS)$/.test(KeychainError.from(thrown).reason)) throw thrown;
}
