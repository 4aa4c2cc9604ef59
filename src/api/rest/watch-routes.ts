import type { KeychainError } from '../../base/errors.js';
import type { KeyChange, WatchStart } from '../../gen/keychaindb/v1/kv.js';
import { TelemetryService } from '../../gen/keychaindb/v1/telemetry.js';
import { checkWatch } from '../../model/operations/watch.js';
import type { HttpResponse } from '../../net/http/exchange.js';
import { errorJson, type HttpStream, httpStatusOf, json } from '../../net/http/route.js';
import { beginStream, outletOf, sendHeartbeats } from '../../net/http/streamed-answer.js';
import type { Call } from '../../rpc/call.js';
import type { WatchReader } from '../../rpc/retry/watches.js';
import { SendWindow } from '../../rpc/streams/send-window.js';
import { onceForItems } from '../../rpc/streams/shared-encoding.js';
import { byRevision } from '../../rpc/streams/watch-parts.js';
import { badRequest, keyIn, keysIn, wholeOf } from '../json/fields.js';
import { changesJson } from '../json/json.js';
import { answer, Changes, flag, listOf, long, number, partial, text } from '../json/schemas.js';
import { type ApiRequest, type ApiRoute, route } from './route.js';
import { watchList } from './watch-list.js';

const watchQuery = partial({
  key: text,
  prefix: text,
  from: text,
  to: text,
  revision: long,
  previous: flag,
  withAuthor: flag,
  puts: flag,
  deletions: flag,
  progress: flag,
});

export const watchRoutes: readonly ApiRoute[] = [
  route('GET', '/v1/watch', {
    says: 'Follow the changes of a key or a range: a line, or a server-sent event, for each revision',
    query: watchQuery,
    answer: Changes,
    run: watch,
  }),
  route('GET', '/v1/watches', {
    says: 'List the keys that are watched at this process, with their clients: stalled and paused watches first, then the most watched',
    // Like a trace, the list shows the keys of other users.
    call: TelemetryService.getTrace,
    answer: answer({
      watched: listOf(
        answer({
          type: text,
          from: text,
          to: text,
          watches: number,
          paused: number,
          forDeletions: number,
          clients: listOf(
            answer({ address: text, user: text, watches: number, stalledMs: number }),
          ),
        }),
      ),
      more: number,
    }),
    run: ({ context }) => json(JSON.stringify(watchList(context.watches.list()))),
  }),
];

function watch({ context, call, query, encodedQuery }: ApiRequest<typeof watchQuery>): HttpStream {
  const { watches, limits, clock } = context;
  // A browser that connects again names the last revision that it has.
  const last = call.header('last-event-id') ?? '';
  const range = keysIn(encodedQuery);
  if ('key' in query && (query.prefix || query.from || query.to))
    throw badRequest('key', 'it stands beside prefix, from or to: watch one key, or a range');
  const start: WatchStart = {
    id: 0,
    key: keyIn(encodedQuery, 'key'),
    keys: 'key' in query ? undefined : range,
    revision: /^\d{1,15}$/.test(last) ? Number(last) + 1 : wholeOf(query.revision, 'revision'),
    previous: query.previous === true,
    withAuthor: query.withAuthor || undefined,
    noPuts: query.puts === false,
    noDeletions: query.deletions === false,
    token: call.token,
  };
  const error = checkWatch(start, limits);
  if (error !== undefined) throw error;
  const isEvents = call.message.headers.accept?.includes('text/event-stream') === true;
  return {
    open: (response) => {
      // Nothing follows the headers of an answer to HEAD.
      if (call.message.method === 'HEAD') {
        response.end();
        return;
      }
      const window = new SendWindow(outletOf(response), watches.memory, () => open.resume());
      context.meter?.opened(call);
      const reader = new HttpReader(response, isEvents ? events : lines, window, call);
      const open = watches.open(start, reader);
      if (query.progress) open.askProgress((revision) => reader.tell([], revision));
      sendHeartbeats(response, clock, () => reader.progress());
      response.on('close', () => open.close());
    },
  };
}

/** How changes are written. */
interface Format {
  readonly contentType: string;
  /** No changes: the client has every change through this revision. */
  changes(revision: number, changes: readonly KeyChange[]): string;
  shared(changes: readonly KeyChange[]): Buffer;
  error(error: KeychainError): string;
}

const lines: Format = {
  contentType: 'application/x-ndjson',
  changes: (revision, changes) => `${changesJson(revision, changes)}\n`,
  shared: sharedText((revision, changes) => lines.changes(revision, changes)),
  error: (error) => `${errorJson(error)}\n`,
};

/** Server-sent events. An event without data only tells the browser how far it has come. */
const events: Format = {
  contentType: 'text/event-stream',
  changes: (revision, changes) => {
    const data = changes.length === 0 ? '' : `data: ${changesJson(revision, changes)}\n`;
    return `id: ${revision}\n${data}\n`;
  },
  shared: sharedText((revision, changes) => events.changes(revision, changes)),
  error: (error) => `event: error\ndata: ${errorJson(error)}\n\n`,
};

/** All clients that are told of the same changes share the bytes, also while these wait. */
function sharedText(ofRevision: Format['changes']): Format['shared'] {
  return onceForItems((changes: readonly KeyChange[]) =>
    Buffer.from(
      byRevision(changes)
        .map((each) => ofRevision(each.revision, each.changes))
        .join(''),
    ),
  );
}

class HttpReader implements WatchReader {
  readonly clientAddress: string;
  readonly #response: HttpResponse;
  readonly #format: Format;
  readonly #window: SendWindow;
  readonly #onSent: Call['onSent'];
  /** The client was sent every change through this revision. */
  #revision = 0;

  constructor(response: HttpResponse, format: Format, window: SendWindow, call: Call) {
    this.clientAddress = call.connection.peer.address;
    this.#onSent = call.onSent;
    this.#window = window;
    this.#response = response;
    this.#format = format;
  }

  isFull(): boolean {
    return this.#window.isFull;
  }

  tell(changes: readonly KeyChange[], revision: number): void {
    const format = this.#format;
    const response = this.#response;
    beginStream(response, format.contentType);
    this.#revision = revision;
    const text = changes.length === 0 ? this.progress() : format.shared(changes);
    this.#onSent?.(text.length);
    if (!response.write(text)) this.#window.sent(text.length);
  }

  progress(): string {
    return this.#format.changes(this.#revision, []);
  }

  refuse(error: KeychainError): void {
    const response = this.#response;
    if (response.headersSent) response.end(this.#format.error(error));
    else {
      response.writeHead(httpStatusOf(error), { 'content-type': 'application/json' });
      response.end(errorJson(error));
    }
  }
}
