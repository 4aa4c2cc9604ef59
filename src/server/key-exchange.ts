import { toHex } from '../base/bytes.js';
import { pause } from '../base/clock.js';
import { keyName } from '../base/cluster-key.js';
import { KeychainError } from '../base/errors.js';
import {
  type GetKeyRequest,
  type GetKeyResponse,
  type GetPublicKeyResponse,
  KeyExchangeService,
} from '../gen/keychaindb/v1/key.js';
import { addCommand } from '../model/servers.js';
import type { Endpoint, Listener } from '../net/http/endpoint.js';
import type { KeyRing } from '../rpc/key-ring.js';
import { type Method, unary } from '../rpc/method.js';
import type { Host } from './host.js';
import { Recipient, wrap } from './key-wrap.js';
import { WaitReason } from './waiting.js';

/** Milliseconds that a process may take to show its public key, and to answer GetKey. The latter includes three dials back. */
const [showMs, giveMs] = [1_000, 2_000];
/** Milliseconds for which callers that name one address share a dial, so that a stranger can neither flood a member nor starve it. */
const shareMs = 200;
/** Milliseconds for which a process that has got its first key spreads it, before it ends the streams of those that lack it. */
const spreadMs = 500;

interface Own {
  readonly id: string;
  /** host:port at which the others reach it. */
  readonly address: string;
  /** host:port on which it listens for its peers; empty: it has no peer port. */
  readonly listen: string;
  readonly isServer: boolean;
  readonly wantsSpare: boolean;
}

/** K1, K3: draws, fetches and gives the cluster key. Without a ring it does nothing: certificates then keep strangers out. */
export class KeyExchange {
  /** Why a process of the cluster has given no key, the last time that one was asked; '' if it has. */
  obstacle = '';
  readonly #own: Own;
  readonly #host: Host;
  readonly #ring: KeyRing | undefined;
  readonly #reason: WaitReason;
  readonly #fetching = new Map<string, Promise<void>>();
  readonly #shown = new Map<string, Promise<GetPublicKeyResponse>>();
  readonly #hintedAt = new Map<string, number>();
  #recipient: Recipient | undefined;
  /** The process has opened its peer port, or is about to. */
  #listens = false;
  /** Ends when the port is closed that was opened only for a fetch. */
  #borrowed: Promise<unknown> = Promise.resolve();

  constructor(own: Own, host: Host) {
    this.#own = own;
    this.#host = host;
    this.#ring = own.listen === '' ? undefined : host.handshake.keys;
    this.#reason = new WaitReason(own.id, host);
    this.#ring?.missed$.subscribe(({ address, cluster }) => {
      if (cluster && cluster === host.handshake.cluster.hex) this.closeAtOnce();
      void this.#fetch(address);
    });
  }

  /** Opens the peer port, with the calls of K3. */
  async listen(endpoint: Endpoint): Promise<Listener> {
    this.#listens = true;
    await this.#borrowed;
    const listener = await this.#host.listen({
      ...endpoint,
      methods: [...endpoint.methods, ...this.#methods()],
    });
    const close = async (): Promise<void> => {
      await listener.close();
      this.#listens = false;
    };
    return { ...listener, close };
  }

  /** For a process that serves its peers: they get the key first, so that their next dial works. */
  close(): void {
    if (this.#ring === undefined || this.#ring.own !== undefined) return;
    this.#draw(this.#ring);
    void this.#spread(this.#ring);
  }

  closeAtOnce(): void {
    if (this.#ring === undefined) return;
    if (this.#ring.own === undefined) this.#draw(this.#ring);
    this.#ring.close();
  }

  #draw(ring: KeyRing): void {
    const { random, clock } = this.#host;
    ring.take({ secret: toHex(random.bytes(32)), drawnAt: Math.floor(clock.wall()) });
  }

  async #spread(ring: KeyRing): Promise<void> {
    const { handshake, clock, telemetry } = this.#host;
    const others = [...handshake.peers.placed].filter((at) => at !== this.#address);
    await Promise.race([Promise.all(others.map((at) => this.#fetch(at))), pause(clock, spreadMs)]);
    ring.close();
    telemetry.log.info('the peer port is closed: only processes with the cluster key may use it');
  }

  get #address(): string {
    return this.#host.handshake.said.address ?? this.#own.address;
  }

  /** Never rejects. */
  #fetch(address: string): Promise<void> {
    const fetching =
      this.#fetching.get(address) ??
      this.#whileListening(() => this.#ask(address))
        .catch((thrown: unknown) => this.#failed(address, KeychainError.from(thrown)))
        .finally(() => this.#fetching.delete(address));
    this.#fetching.set(address, fetching);
    return fetching;
  }

  /** A server that is restored, removed or without its vote does not answer its peers. */
  #whileListening(ask: () => Promise<void>): Promise<void> {
    if (this.#listens) return ask();
    const asking = this.#borrowed.then(async () => {
      if (this.#listens) return;
      const endpoint = {
        address: this.#own.listen,
        flag: '--peer-listen',
        methods: this.#methods(),
      };
      const listener = await this.#host.listen(endpoint);
      await ask().finally(() => listener.close());
    });
    this.#borrowed = asking.catch(() => undefined);
    return asking;
  }

  async #ask(address: string): Promise<void> {
    const { network, handshake } = this.#host;
    const ring = this.#ring;
    if (ring === undefined) return;
    const request = {
      address: this.#address,
      clusterId: handshake.cluster.hex,
      keyName: ring.own === undefined ? '' : keyName(ring.own),
    };
    const answer = await network.call(address, KeyExchangeService.getKey, request, {
      timeoutMs: giveMs,
    });
    // Whoever has got the former address of a member could hand out a key of their own choice.
    const isOwn = answer.clusterId !== '' && answer.clusterId === handshake.cluster.hex;
    if (isOwn && answer.key !== undefined && !handshake.peers.placed.has(address))
      return ring.forget(address);
    const wasKeyless = ring.own === undefined;
    const key = answer.key && this.#recipient?.unwrap(answer.key);
    ring.learn(address, { cluster: answer.clusterId, key });
    this.obstacle = '';
    if (wasKeyless && ring.own !== undefined) void this.#spread(ring);
  }

  #failed(address: string, error: KeychainError): void {
    const { cluster: theirs, unreached } = error.metadata;
    const { hex: ours } = this.#host.handshake.cluster;
    this.#ring?.forget(address);
    if (theirs === undefined || (ours !== '' && theirs !== ours)) return;
    const add = addCommand({
      name: this.#own.id,
      address: this.#address,
      spare: this.#own.wantsSpare,
    });
    const remedy =
      unreached === undefined
        ? `A new server needs \`${add}\`, as root`
        : 'It gives the key only to an address that it can dial: check the network';
    this.obstacle = `the cluster is closed, and ${error.message}. ${remedy}`;
    // An empty server says this itself.
    if (ours !== '' || !this.#own.isServer) this.#reason.set(this.obstacle);
  }

  #methods(): readonly Method[] {
    return [
      unary(KeyExchangeService.getKey, (_call, request) => this.#give(request)),
      unary(KeyExchangeService.getPublicKey, () => {
        this.#recipient ??= new Recipient();
        return { publicKey: this.#recipient.publicKey, isClosed: this.#ring?.isClosed ?? true };
      }),
    ];
  }

  async #give({
    address,
    clusterId: theirs,
    keyName: name,
  }: GetKeyRequest): Promise<GetKeyResponse> {
    const { cluster, peers, said } = this.#host.handshake;
    const [ring, clusterId] = [this.#ring, cluster.hex];
    if (ring === undefined || clusterId === '') return { clusterId };
    const isPlaced = peers.placed.has(address);
    // The caller only gives the hint. The key comes from the member's address.
    if (isPlaced && theirs === clusterId && ring.prefers(name) && !this.#fetching.has(address))
      await this.#fetchSoon(address);
    if (ring.own === undefined) return { clusterId };
    const refusal = (why: string, more?: { unreached: string }): KeychainError =>
      new KeychainError('NO_LEADER', `${said.process} ${why}`, {
        process: said.process ?? '',
        cluster: clusterId,
        ...more,
      });
    if (!isPlaced) throw refusal('knows no member at the address of the caller');
    const shown = await this.#showAt(address).catch(() => undefined);
    if (shown === undefined) throw refusal(`cannot reach ${address}`, { unreached: address });
    if (theirs === clusterId && name !== '') ring.forget(address);
    return { clusterId, key: wrap(ring.own, shown.publicKey) };
  }

  /** A stranger can name a member again and again. */
  async #fetchSoon(address: string): Promise<void> {
    const at = this.#host.clock.monotonic();
    if (at - (this.#hintedAt.get(address) ?? Number.NEGATIVE_INFINITY) < shareMs) return;
    this.#hintedAt.set(address, at);
    await this.#fetch(address);
  }

  #showAt(address: string): Promise<GetPublicKeyResponse> {
    const { network, clock } = this.#host;
    const known = this.#shown.get(address);
    if (known !== undefined) return known;
    const shown = network.call(address, KeyExchangeService.getPublicKey, {}, { timeoutMs: showMs });
    const expire = (): void => void clock.after(shareMs, () => this.#shown.delete(address));
    this.#shown.set(address, shown);
    shown.then(expire, expire);
    return shown;
  }
}
