import type { EtcdClient, EtcdStream, Fields } from '../../../../tools/lab/etcd-api/client.js';
import type { Case, Step } from './steps.js';

const bytesFields = new Set(['key', 'range_end', 'value', 'name']);
const isRevision = (field: string): boolean => /^(rev|(.*_)?revision)$/.test(field);
const isId = (field: string): boolean => field === 'ID' || field === 'lease';

/** Has one conversation. Its answers are written as those of the recording. */
export class Conversation {
  readonly #client: EtcdClient;
  readonly #streams = new Map<string, EtcdStream>();
  readonly #waiting = new Map<string, Promise<Fields>>();
  /** R: the revision when the case began. */
  #start = 0n;
  /** Lease ids that the case chose; the server chose all others. */
  readonly #named = new Set<unknown>();

  constructor(client: EtcdClient) {
    this.#client = client;
  }

  /** Returns one answer for each step that has one. */
  async hold({ steps }: Case, recorded: readonly unknown[]): Promise<readonly unknown[]> {
    await this.#emptyStore();
    const answers: unknown[] = [];
    for (const step of steps) {
      const answer = await this.#carryOut(step, recorded[answers.length]);
      if (answer !== undefined) answers.push(answer);
    }
    for (const stream of this.#streams.values()) stream.cancel();
    return answers;
  }

  async #emptyStore(): Promise<void> {
    const { leases } = await this.#client.call('LeaseLeases', {});
    for (const { ID } of leases as readonly Fields[])
      await this.#client.call('LeaseRevoke', { ID });
    const all = { key: Buffer.from([0]), range_end: Buffer.from([0]) };
    await this.#client.call('DeleteRange', all);
    await this.#client.call('Put', { key: Buffer.from('first') });
    const { header } = await this.#client.call('DeleteRange', { key: Buffer.from('first') });
    this.#start = BigInt(String((header as Fields)['revision']));
  }

  async #carryOut(step: Step, recorded: unknown): Promise<unknown> {
    if ('open' in step) this.#streams.set(step.open, this.#client.open(step.method));
    else if ('send' in step) this.#stream(step.send).send(this.#encode(step.message) as Fields);
    else if ('begin' in step) {
      const request = this.#encode(step.request) as Fields;
      this.#waiting.set(step.begin, this.#client.call(step.method, request));
    } else if ('end' in step) return this.#decode(await this.#waiting.get(step.end), '');
    else if ('halfClose' in step) this.#stream(step.halfClose).halfClose();
    else if ('login' in step) return this.#login(step.login, step.password);
    else if ('read' in step) {
      const messages = await this.#stream(step.read).read((recorded as unknown[]).length);
      // The order between two watches of a stream is not defined. The order of the messages for one watch is.
      return messages.map((each) => this.#decode(each, '')).sort(byWatch);
    } else {
      const answer = await this.#client.call(step.call, this.#encode(step.request) as Fields);
      const names = step.shown && [...step.shown, 'error'];
      return this.#decode(
        names === undefined
          ? answer
          : Object.fromEntries(names.map((name) => [name, answer[name]])),
        '',
      );
    }
    return undefined;
  }

  async #login(name: string, password: string): Promise<unknown> {
    this.#client.token = '';
    if (name === '') return undefined;
    const { token = '', error } = await this.#client.call('Authenticate', { name, password });
    this.#client.token = String(token);
    return error ?? 'logged in';
  }

  #stream(name: string): EtcdStream {
    const stream = this.#streams.get(name);
    if (stream === undefined) throw new Error(`there is no stream ${name}`);
    return stream;
  }

  #encode(value: unknown, field = ''): unknown {
    if (Array.isArray(value)) return value.map((item) => this.#encode(item, field));
    if (typeof value === 'object' && value !== null) {
      const fields = Object.entries(value);
      return Object.fromEntries(fields.map(([name, inner]) => [name, this.#encode(inner, name)]));
    }
    if (typeof value !== 'string') return value;
    if (isId(field)) this.#named.add(value);
    if (isRevision(field) && value.startsWith('R')) {
      return String(this.#start + BigInt(value.slice(1) || 0));
    }
    return bytesFields.has(field) ? Buffer.from(value, 'latin1') : value;
  }

  #decode(value: unknown, field: string): unknown {
    if (value instanceof Uint8Array) return textOf(value);
    if (Array.isArray(value)) return value.map((item) => this.#decode(item, field));
    if (isRevision(field) && BigInt(String(value)) > 0n) {
      const distance = BigInt(String(value)) - this.#start;
      if (distance === 0n) return 'R';
      return `R${distance > 0n ? '+' : ''}${distance}`;
    }
    if (typeof value !== 'object' || value === null) return value;
    const shown: Record<string, unknown> = {};
    for (const [name, inner] of Object.entries(value)) {
      if (isEmpty(inner)) continue;
      // These differ from server to server.
      if (field === 'header' && name !== 'revision') shown[name] = 'set';
      else if (isId(name) && !this.#named.has(inner)) shown[name] = '<new id>';
      else shown[name] = this.#decode(inner, name);
      // A lease lists its keys in any order.
      if (name === 'keys') (shown[name] as string[]).sort();
    }
    return shown;
  }
}

function textOf(bytes: Uint8Array): string {
  if (bytes.length > 60) return `<${bytes.length} bytes>`;
  return Buffer.from(bytes).toString('latin1');
}

function isEmpty(value: unknown): boolean {
  if (value === undefined || value === null || value === false) return true;
  return value === '0' || value === 0 || (value as { length?: number }).length === 0;
}

function byWatch(a: unknown, b: unknown): number {
  const idOf = (message: unknown): number => Number((message as Fields)['watch_id'] ?? 0);
  return idOf(a) - idOf(b);
}
