import { comparePaceDefault } from '../../src/chain/protocol/divergence/comparison.js';
import type { ChainEvent } from '../../src/chain/protocol/events.js';
import { hasReadLease } from '../../src/chain/protocol/reads/read-lease.js';
import type { View } from '../../src/gen/keychaindb/v1/coordinator.js';
import type { EntryId, RequestId } from '../../src/gen/keychaindb/v1/log.js';
import { isHead, isTail, servesIn } from '../../src/model/view.js';
import type { Answer, Packet, PureNode } from '../../tools/lab/chain/pure-node.js';
import { PureCluster } from '../support/pure-cluster.js';
import type { TextWorld } from '../support/texts.js';
import { view } from '../support/views.js';

/*
 * The commands of the texts in `texts/`:
 *
 *   chain a b c        a chain that serves, head first                     has k=1     every node has committed this value
 *   put a k=1          a client writes 1 to key k, at a            repeat a    sends the newest write again, at a
 *   get a k            a client reads k, at a
 *   deliver [A>B]      the messages under way (from A to B) arrive; the ones that they cause stay under way
 *   settle             delivers until nothing is under way
 *   hold A>B …         messages from A to B wait                   release [A>B …]   they no longer wait
 *   lose               the messages under way are lost
 *   view N a b~join    the coordinators decide on the view of epoch N and show it to its members
 *   show a             they show the newest view to a
 *   start a            a new node starts                           crash a     restart a
 *   pass MS            time passes, everything is delivered
 *
 * The results, in order of time: the events that each node decides (`src/chain/protocol/events.ts`), and the answers to
 * clients. Then the states of the nodes that have changed, and the new messages that are under way.
 */

interface Asked {
  readonly what: string;
  readonly token: number;
}

export class ChainText implements TextWorld {
  readonly #cluster = new TextCluster();
  readonly #before = new Map<string, string>();
  /** Messages under way that a result has named. */
  readonly #shown = new WeakSet<Packet>();
  #asked: readonly Asked[] = [];
  #view: View = view(0, '');
  #newest:
    | { readonly key: string; readonly value: string; readonly request: RequestId }
    | undefined;

  run(line: string): readonly string[] {
    const [command = '', ...args] = line.split(/\s+/);
    const does = this.#commands[command];
    if (does === undefined) throw new Error(`there is no command ${command}`);
    does(...args);
    return [];
  }

  readonly #commands: Readonly<Record<string, (...args: readonly string[]) => void>> = {
    chain: (...ids) => {
      this.#view = view(1, ids.join(' '));
      this.#cluster.freely(() => this.#cluster.serve(this.#view));
      this.#cluster.said.splice(0);
    },
    has: (written = '') => {
      const [key = '', value = ''] = written.split('=');
      const [head] = this.#view.members;
      this.#cluster.freely(() => void this.#cluster.put(head?.id ?? '', key, value));
      this.#cluster.said.splice(0);
    },
    put: (id = '', written = '') => {
      const [key = '', value = ''] = written.split('=');
      this.#newest = { key, value, request: this.#cluster.request() };
      this.#write(id, '');
    },
    repeat: (id = '') => this.#write(id, ' again'),
    get: (id = '', key = '') => {
      this.#ask(`get ${key}`, () => this.#cluster.get(id, key));
    },
    deliver: (link) => this.#cluster.deliver(link),
    settle: () => this.#cluster.settle(),
    hold: (...links) => {
      for (const link of links) this.#cluster.links.add(link);
    },
    release: (...links) => {
      for (const link of links.length > 0 ? links : [...this.#cluster.links]) {
        this.#cluster.links.delete(link);
      }
    },
    lose: () => void this.#cluster.held.splice(0),
    view: (epoch, ...members) => {
      this.#view = view(Number(epoch), members.join(' '));
      this.#cluster.show(this.#view, ...this.#view.members.map(({ id }) => id));
    },
    show: (...ids) => this.#cluster.show(this.#view, ...ids),
    start: (id = '') => void this.#cluster.start(id),
    crash: (id = '') => this.#cluster.crash(id),
    restart: (id = '') => void this.#cluster.restart(id),
    pass: (milliseconds) => this.#cluster.freely(() => this.#cluster.pass(Number(milliseconds))),
  };

  #write(id: string, how: string): void {
    const { key, value, request } = this.#newest ?? { key: '', value: '', request: undefined };
    this.#ask(`put ${key}=${value}${how}`, () => this.#cluster.put(id, key, value, request));
  }

  /** Answers may come before the token is known here. */
  #ask(what: string, send: () => number): void {
    const token = send();
    this.#asked = [...this.#asked, { what, token }];
  }

  changes(): readonly string[] {
    const cluster = this.#cluster;
    const lines = cluster.said.splice(0).map((said) => {
      if (typeof said === 'string') return said;
      const asked = this.#asked.find(({ token }) => token === said.token);
      const isRead = said.type === 'answerRead' || said.type === 'refuse';
      const answer = isRead ? cluster.readOf(said.token) : cluster.writeOf(said.token);
      return `${said.id} answers ${asked?.what}: ${answer}`;
    });
    for (const [id, node] of cluster.nodes) {
      const state = stateOf(node, cluster.now);
      if (this.#before.get(id) !== state) lines.push(`${id}: ${state}`);
      this.#before.set(id, state);
    }
    const sent = cluster.held.filter(
      (packet) => !this.#shown.has(packet) && !packet.text.startsWith('promise'),
    );
    for (const packet of sent) this.#shown.add(packet);
    return [...lines, ...new Set(sent.map((packet) => cluster.textOf(packet)))];
  }
}

/** Messages wait until the text delivers them, but for promises. */
class TextCluster extends PureCluster {
  override beats = false;
  override pace = { ...comparePaceDefault, compareShare: 0 };
  /** Links on which messages wait, e.g. `a>b`. */
  readonly links = new Set<string>();
  /** Events and answers since the last result. */
  readonly said: (
    | string
    | { readonly id: string; readonly type: string; readonly token: number }
  )[] = [];

  readonly #isHeld = ({ from, to }: Packet): boolean => this.links.has(`${from}>${to}`);
  readonly #waits = (packet: Packet): boolean =>
    this.#isHeld(packet) || (packet.from !== packet.to && !packet.text.startsWith('promise'));

  override hold = this.#waits;

  deliver(link?: string): void {
    const now = this.held.filter(({ from, to }) => link === undefined || `${from}>${to}` === link);
    const free = now.filter((packet) => !this.#isHeld(packet));
    this.held.splice(0, Infinity, ...this.held.filter((packet) => !free.includes(packet)));
    this.arrive(...free);
    this.run();
  }

  settle(): void {
    while (this.held.some((packet) => !this.#isHeld(packet))) this.deliver();
  }

  /** Does something while messages arrive at once. */
  freely(does: () => void): void {
    this.hold = this.#isHeld;
    this.settle();
    does();
    this.hold = this.#waits;
  }

  override decided(node: PureNode, events: readonly ChainEvent[]): void {
    super.decided(node, events);
    const text = events.flatMap((event) => eventOf(event) ?? []).join(', ');
    const { id } = node.state.self;
    const before = this.said.at(-1);
    if (text === '') return;
    if (typeof before !== 'string' || !before.startsWith(`${id} decides`)) {
      this.said.push(`${id} decides ${text}`);
    } else this.said.splice(-1, 1, `${before}, ${text}`);
  }

  override answered(node: PureNode, answer: Answer): void {
    super.answered(node, answer);
    this.said.push({ id: node.state.self.id, type: answer.type, token: answer.token });
  }

  textOf(packet: Packet): string {
    const { from, to, text } = packet;
    const input = packet.input(this.node(to), this.now);
    if (input.type === 'PredecessorSaid') {
      const { common, syncedThrough, watermark } = input.message;
      const entries = input.blocks.flatMap(({ entries }) => entries.map(({ index }) => index));
      const news = `synced ${at(syncedThrough)}, committed ${at(watermark)}`;
      if (entries.length > 0) return `${from} sends ${to} entry ${entries.join()} (${news})`;
      const link = common === undefined ? '' : `the log goes on after ${at(common)}, `;
      return text === 'keepWaiting'
        ? `${from} tells ${to} to wait`
        : `${from} tells ${to}: ${link}${news}`;
    }
    if (input.type === 'SuccessorSaid' && input.message.message?.$case === 'ack') {
      const { synced, watermark } = input.message.message.value;
      return `${from} tells ${to}: synced ${at(synced)}, committed ${at(watermark)}`;
    }
    const said = input.type === 'PeerSaid' ? input.message.message : undefined;
    if (said?.$case === 'committed') return `${from} notifies ${to}: committed ${at(said.value)}`;
    if (said?.$case === 'watermarkAnswer') {
      return `${from} tells ${to}: committed ${at(said.value.watermark)}`;
    }
    return `${from} ${sentences[text]?.replace('%', to) ?? `sends ${to} ${text}`}`;
  }
}

const sentences: Readonly<Record<string, string>> = {
  hello: 'dials %',
  watermarkQuery: 'asks % what is committed',
  stopped: 'tells %: stopped',
  view: 'shows % the newest view',
  viewRequest: 'asks % for the newest view',
};

const at = (id: EntryId | undefined): number => id?.index ?? 0;

/** The events that a reader needs; the others are bookkeeping of links and promises. */
function eventOf(event: ChainEvent): string | undefined {
  switch (event.type) {
    case 'BlockAppended':
      return `BlockAppended ${event.block.end.index}`;
    case 'SuffixCut':
      return `SuffixCut after ${event.after.index}`;
    case 'Synced':
    case 'Committed':
      return `${event.type} ${event.through.index}`;
    case 'ViewSeen':
    case 'Activated':
      return `${event.type} ${event.view.epoch}`;
    case 'PeerStopped':
      return `${event.type} ${event.name.id}`;
    case 'Removed':
    case 'AuthorityTaken':
      return event.type;
    default:
      return undefined;
  }
}

function stateOf(node: PureNode, now: number): string {
  const { state, alive } = node;
  const { active, seen, removed, ledger, self } = state;
  if (!alive) return 'dead';
  if (removed) return 'removed';
  const { last, synced, watermark, dirty } = ledger;
  const figures = `log ${last.index}, synced ${synced.index}, committed ${watermark.index}`;
  const keys = [...dirty.keys()].join(' ');
  return [
    roleOf(node),
    `epoch ${active?.epoch ?? 0}${(seen?.epoch ?? 0) > (active?.epoch ?? 0) ? ` (has seen ${seen?.epoch})` : ''}`,
    figures,
    ...(keys === '' ? [] : [`dirty ${keys}`]),
    ...(active !== undefined && servesIn(active, self) && !hasReadLease(state, now)
      ? ['no lease']
      : []),
  ].join(', ');
}

function roleOf({ state }: PureNode): string {
  const { active, self, authority } = state;
  if (active === undefined) return 'waits';
  if (!servesIn(active, self)) return 'joins';
  const places = [isHead(active, self) ? 'head' : '', isTail(active, self) ? 'tail' : ''];
  const place = places.filter((name) => name !== '').join(' and ') || 'middle';
  return isTail(active, self) && !authority ? `${place} without authority` : place;
}
