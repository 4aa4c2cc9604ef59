import { status } from '@grpc/grpc-js';
import type { Clock } from '../base/clock.js';
import type { KeychainError } from '../base/errors.js';
import { type Definition, EncodedMessage, type Method } from '../rpc/method.js';
import { Histogram } from '../telemetry/histogram.js';
import type { Metrics } from '../telemetry/metrics.js';
import type { Channel } from '../wire/channel.js';
import { toEtcdError } from './errors.js';

interface Row {
  readonly labels: Readonly<Record<string, string>>;
  started: number;
  readonly handled: Map<status, number>;
  readonly seconds: Histogram;
}

/** Counts the calls of etcd's API, over gRPC and HTTP, under the names and labels that etcd's alerts and dashboard read. */
export class CallMeter {
  readonly #clock: Clock;
  readonly #rows: Row[] = [];
  #receivedBytes = 0;
  #sentBytes = 0;

  constructor(clock: Clock, metrics: Metrics) {
    this.#clock = clock;
    const rows = this.#rows;
    metrics.counter('grpc_server_started_total', 'Calls of etcd’s API that have begun.', () =>
      rows.map(({ labels, started }) => ({ labels, value: started })),
    );
    metrics.counter('grpc_server_handled_total', 'Calls of etcd’s API that have ended.', () =>
      rows.flatMap(({ labels, handled }) =>
        [...handled].map(([code, value]) => ({
          labels: { ...labels, grpc_code: goName(code) },
          value,
        })),
      ),
    );
    metrics.histogram(
      'grpc_server_handling_seconds',
      'The duration of unary calls of etcd’s API.',
      () =>
        rows.flatMap(({ labels, seconds: histogram }) =>
          histogram.count > 0 ? [{ labels, histogram }] : [],
        ),
    );
    metrics.counter(
      'etcd_network_client_grpc_received_bytes_total',
      'Bytes of the requests to etcd’s API.',
      () => this.#receivedBytes,
    );
    metrics.counter(
      'etcd_network_client_grpc_sent_bytes_total',
      'Bytes of the responses of etcd’s API.',
      () => this.#sentBytes,
    );
  }

  /** The same method, counted. */
  metered(method: Method): Method {
    const handled = new Map([[status.OK, 0]]);
    const row = {
      labels: labelsOf(method.definition),
      started: 0,
      handled,
      seconds: new Histogram(),
    };
    this.#rows.push(row);
    const definition = this.#sized(method.definition);
    const end = (code: status): void => void handled.set(code, (handled.get(code) ?? 0) + 1);
    if (method.kind === 'stream') {
      const accept: typeof method.accept = (call, channel) => {
        row.started += 1;
        let code = status.CANCELLED;
        call.whenGone(() => end(code));
        const closing = (error: KeychainError | undefined): void => {
          code = error === undefined ? status.OK : toEtcdError(error).code;
        };
        return method.accept(call, observed(channel, closing));
      };
      return { ...method, definition, accept };
    }
    const run: typeof method.run = async (call, request) => {
      row.started += 1;
      const from = this.#clock.monotonic();
      try {
        const response = await method.run(call, request);
        if (response instanceof EncodedMessage) this.#sentBytes += response.bytes;
        end(status.OK);
        return response;
      } catch (thrown) {
        end(toEtcdError(thrown).code);
        throw thrown;
      } finally {
        row.seconds.observe((this.#clock.monotonic() - from) / 1_000);
      }
    };
    return { ...method, definition, run };
  }

  #sized(definition: Definition): Definition {
    return {
      ...definition,
      requestDeserialize: (bytes) => {
        this.#receivedBytes += bytes.byteLength;
        return definition.requestDeserialize(bytes);
      },
      responseSerialize: (response) => {
        const bytes = definition.responseSerialize(response);
        this.#sentBytes += bytes.byteLength;
        return bytes;
      },
    };
  }
}

function labelsOf({ path, requestStream, responseStream }: Definition): Row['labels'] {
  const [, service = '', method = ''] = path.split('/');
  const streamType = requestStream ? 'bidi_stream' : 'server_stream';
  const type = responseStream ? streamType : 'unary';
  return { grpc_type: type, grpc_service: service, grpc_method: method };
}

/** The name of a code in Go: DeadlineExceeded. */
function goName(code: status): string {
  if (code === status.OK) return 'OK';
  if (code === status.CANCELLED) return 'Canceled';
  return status[code].replace(/([A-Z])([A-Z]*)_?/g, (_, first, rest) => first + rest.toLowerCase());
}

/** @param closing called if this end closes the channel first */
function observed<Out>(
  channel: Channel<Out>,
  closing: (error: KeychainError | undefined) => void,
): Channel<Out> {
  return {
    token: channel.token,
    send: (message) => channel.send(message),
    drained: () => channel.drained(),
    close: (reason, error) => {
      if (!channel.isClosed) closing(error);
      channel.close(reason, error);
    },
    get queued() {
      return channel.queued;
    },
    get isClosed() {
      return channel.isClosed;
    },
  };
}
