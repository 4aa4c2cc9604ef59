import { createSocket, type RemoteInfo, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Network, outside } from './network.js';

/** What the name server does instead of answering at once: it knows no name, says nothing, or answers late. */
export type Outage = 'absent' | 'silent' | 'slow';

const slowMs = 1_500;
/** The hosts of the subnet from which servers get the addresses of their names. */
const [firstHost, hosts] = [100, 100];
const headerBytes = 12;
const typeOfIpv4 = 1;

/** DNS for the namespaces of a network. `ID.test` names a second address of the server ID, which changes as that of a pod does. */
export class NameServer {
  outage: Outage | undefined;
  readonly #network: Network;
  readonly #socket: Socket;
  readonly #resolvConf: string;
  /** By id. */
  readonly #addresses = new Map<string, string>();
  /** The addresses that these servers still get. */
  #stale = { at: [] as readonly string[], addresses: new Map<string, string>() };
  #given = 0;

  private constructor(network: Network, socket: Socket, resolvConf: string) {
    this.#network = network;
    this.#socket = socket;
    this.#resolvConf = resolvConf;
    socket.on('message', (query, sender) => this.#asked(query, sender));
  }

  static async start(network: Network, ids: readonly string[], dir: string): Promise<NameServer> {
    const [address, resolvConf] = [network.address(outside), join(dir, 'resolv.conf')];
    writeFileSync(resolvConf, `nameserver ${address}\n`);
    const socket = createSocket('udp4');
    await once(socket.bind(53, address), 'listening');
    const names = new NameServer(network, socket, resolvConf);
    for (const id of ids) await names.move([id], []);
    return names;
  }

  /** The words before a command that runs in the namespace of a server, which has mounts of its own. */
  get wrapper(): readonly string[] {
    return ['sh', '-c', 'mount --bind "$0" /etc/resolv.conf && exec "$@"', this.#resolvConf];
  }

  /** Each server gets the address of the next one, and a single server an unused one. The servers `staleAt` do not learn that. */
  async move(ids: readonly string[], staleAt: readonly string[]): Promise<void> {
    const old = new Map(this.#addresses);
    this.#stale = { at: staleAt, addresses: old };
    for (const [at, id] of ids.entries()) {
      const next = ids.length > 1 ? old.get(ids[(at + 1) % ids.length] ?? '') : undefined;
      const address = next ?? this.#network.addressAt(firstHost + (this.#given++ % hosts));
      await this.#network.exchange(id, old.get(id), address);
      this.#addresses.set(id, address);
    }
  }

  heal(): void {
    this.outage = undefined;
    this.#stale = { at: [], addresses: new Map() };
  }

  close(): void {
    this.#socket.close();
    this.#socket.removeAllListeners('message');
    this.outage = 'silent';
  }

  #asked(query: Buffer, sender: RemoteInfo): void {
    const isStale = this.#stale.at.some((id) => this.#network.address(id) === sender.address);
    const addresses = isStale ? this.#stale.addresses : this.#addresses;
    const answer = answerTo(query, (name) =>
      this.outage === 'absent' ? undefined : addresses.get(name.replace(/\.test$/, '')),
    );
    const send = (): void => {
      if (this.outage !== 'silent') this.#socket.send(answer, sender.port, sender.address, () => 0);
    };
    setTimeout(send, this.outage === 'slow' ? slowMs : 0).unref();
  }
}

/** RFC 1035, for a query with one question. */
function answerTo(query: Buffer, addressOf: (name: string) => string | undefined): Buffer {
  const labels: string[] = [];
  let at = headerBytes;
  for (let length = query.readUInt8(at); length > 0; length = query.readUInt8(at)) {
    labels.push(query.toString('latin1', at + 1, at + 1 + length));
    at += 1 + length;
  }
  const address = addressOf(labels.join('.'));
  const hasRecord = address !== undefined && query.readUInt16BE(at + 1) === typeOfIpv4;
  // The id of the query; a response, with or without "no such name"; the numbers of questions and of answers.
  const header = [
    ...query.subarray(0, 2),
    0x81,
    address ? 0x80 : 0x83,
    0,
    1,
    0,
    +hasRecord,
    0,
    0,
    0,
    0,
  ];
  // The name of the question; type and class; a TTL of 0; four bytes.
  const record = [0xc0, headerBytes, 0, typeOfIpv4, 0, 1, 0, 0, 0, 0, 0, 4];
  const answers = hasRecord ? [...record, ...address.split('.').map(Number)] : [];
  return Buffer.from([...header, ...query.subarray(headerBytes, at + 5), ...answers]);
}
