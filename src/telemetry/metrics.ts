import type { Registry } from 'prom-client';
import { MemberState } from '../gen/keychaindb/v1/coordinator.js';
import type { Histogram } from './histogram.js';
import type { Aggregator, MetricSamples } from './metrics-sum.js';
import type { RequestMeter } from './request-meter.js';
import type { Instance } from './span.js';
import type { Traces } from './traces.js';

type Labels = Readonly<Record<string, string>>;

/** One value of a metric. NaN: unknown at the moment, so not shown. */
export interface Sample {
  readonly labels?: Labels;
  readonly value: number;
}

interface Shown {
  readonly metricName?: string;
  readonly labels: Labels;
  readonly value: number;
}

/** A metric as prom-client reads it. Several roles of a process may add values. */
interface Defined {
  readonly name: string;
  readonly help: string;
  readonly type: string;
  readonly sources: (() => readonly Shown[])[];
  readonly get: () => Promise<object>;
}

/** The metrics of all roles of a process. */
interface Catalogue {
  readonly own: Instance;
  readonly defined: Map<string, Defined>;
  registry: Promise<Registry> | undefined;
}

/**
 * The metrics of a process. Values are read only on request; the data path only counts. Names contain their unit, and all
 * are listed in docs/reference/metrics.md.
 */
export class Metrics {
  readonly #catalogue: Catalogue;
  /** Labels of all values that are defined here. */
  readonly #labels: Labels;

  private constructor(catalogue: Catalogue, labels: Labels) {
    this.#catalogue = catalogue;
    this.#labels = labels;
  }

  /** The metrics of a process, with those about the process itself. */
  static ofProcess(own: Instance, version: string, traces: Traces): Metrics {
    const metrics = new Metrics({ own, defined: new Map(), registry: undefined }, {});
    metrics.#describeProcess(version, traces);
    return metrics;
  }

  /** For one role of a process with several: the role's values carry its own labels `role` and `id`. */
  ofRole(own: Instance): Metrics {
    return new Metrics(this.#catalogue, labelsOf(own));
  }

  #describeProcess(version: string, traces: Traces): void {
    this.gauge('keychaindb_build_info', 'Always 1; the version is a label.', () => [
      { labels: { version }, value: 1 },
    ]);
    this.counter('keychaindb_spans_recorded_total', 'Spans made.', () => traces.recorded);
    this.counter('keychaindb_spans_exported_total', 'Spans that the collector took.', () => {
      return traces.exports.exported;
    });
    this.counter(
      'keychaindb_spans_dropped_total',
      'Spans lost: the queue was full, or the collector refused or did not answer.',
      () => traces.exports.dropped,
    );
    this.queues(() => {
      const { queued, limit } = traces.exports;
      return [{ name: 'spans', length: queued, limit }];
    });
  }

  /** @param aggregator how values are combined if several processes count as one */
  gauge(
    name: string,
    help: string,
    read: () => number | readonly Sample[],
    aggregator: Aggregator = 'max',
  ): void {
    this.#add(name, help, 'gauge', () => samples(read()), aggregator);
  }

  counter(name: string, help: string, read: () => number | readonly Sample[]): void {
    this.#add(name, help, 'counter', () => samples(read()), 'sum');
  }

  histogram(
    name: string,
    help: string,
    read: () => Iterable<{ readonly labels?: Labels; readonly histogram: Histogram }>,
  ): void {
    const values = () =>
      [...read()].flatMap(({ labels = {}, histogram }) => buckets(name, labels, histogram));
    this.#add(name, help, 'histogram', values, 'sum');
  }

  /** Requests by verb, code and reason, and their latency by verb. */
  requests(meter: RequestMeter): void {
    this.counter(
      'keychaindb_requests_total',
      'Answered requests by verb, gRPC status and reason.',
      () =>
        meter.counts.map(({ verb, code, reason, count }) => ({
          labels: { verb, code, reason },
          value: count,
        })),
    );
    this.histogram(
      'keychaindb_request_duration_seconds',
      'Time from the arrival of a request to its answer, by verb.',
      () => [...meter.durations].map(([verb, histogram]) => ({ labels: { verb }, histogram })),
    );
  }

  /** Lengths and limits of queues; may be called more than once. */
  queues(
    read: () => readonly {
      readonly name: string;
      readonly length: number;
      readonly limit: number;
    }[],
  ): void {
    this.#queues.push(read);
    if (this.#queues.length > 1) return;
    const all = () => this.#queues.flatMap((each) => each());
    this.gauge(
      'keychaindb_queue_length',
      'What waits in a queue, in its unit.',
      () => all().map(({ name, length }) => ({ labels: { queue: name }, value: length })),
      'sum',
    );
    this.gauge(
      'keychaindb_queue_limit',
      'The bound of a queue: what comes beyond is refused.',
      () => all().map(({ name, limit }) => ({ labels: { queue: name }, value: limit })),
      'sum',
    );
  }

  readonly #queues: (() => readonly {
    readonly name: string;
    readonly length: number;
    readonly limit: number;
  }[])[] = [];

  /** In Prometheus' text format. */
  async text(): Promise<string> {
    this.#catalogue.registry ??= load(this.#catalogue);
    return (await this.#catalogue.registry).metrics();
  }

  /** The same as data, to be combined with the metrics of other processes. */
  async samples(): Promise<MetricSamples> {
    this.#catalogue.registry ??= load(this.#catalogue);
    const registry = await this.#catalogue.registry;
    // prom-client declares the types as numbers, but returns words.
    return (await registry.getMetricsAsJSON()) as unknown as MetricSamples;
  }

  #add(
    name: string,
    help: string,
    type: string,
    values: () => readonly Shown[],
    aggregator: Aggregator,
  ): void {
    const own = this.#labels;
    const source = () => values().map((v) => ({ ...v, labels: { ...own, ...v.labels } }));
    const { defined } = this.#catalogue;
    const known = defined.get(name);
    if (known !== undefined) {
      known.sources.push(source);
      return;
    }
    const sources = [source];
    const get = async () => {
      return { name, help, type, aggregator, values: sources.flatMap((read) => read()) };
    };
    defined.set(name, { name, help, type, sources, get });
  }
}

function labelsOf({ service, instance }: Instance): Labels {
  return { role: service.replace(/^keychaindb-/, ''), id: instance };
}

/** Loads prom-client at the first request: a starting process has other things to load. */
async function load({ own, defined }: Catalogue): Promise<Registry> {
  const { collectDefaultMetrics, Counter, Registry } = await import('prom-client');
  const registry = new Registry();
  registry.setDefaultLabels(labelsOf(own));
  // Each look at the event loop wakes the process; by default there are 100 a second.
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: 50 });
  // prom-client counts CPU time from when it was loaded: add the time that the process used before.
  const { user, system } = process.cpuUsage();
  const before = { user_: user, system_: system, '': user + system };
  for (const [kind, micros] of Object.entries(before)) {
    const counter = registry.getSingleMetric(`process_cpu_${kind}seconds_total`);
    if (counter instanceof Counter) counter.inc(micros / 1e6);
  }
  // These gauges have names of counters, which promtool refuses. The gauges without `_total` show the same by type.
  for (const name of ['handles', 'requests', 'resources']) {
    registry.removeSingleMetric(`nodejs_active_${name}_total`);
  }
  for (const metric of defined.values()) {
    // The registry's type demands prom-client's own class, but these objects have all that it uses.
    registry.registerMetric(metric as unknown as Parameters<Registry['registerMetric']>[0]);
  }
  return registry;
}

/** The number of members in each state; every state is shown. */
export function membersByState(
  ...lists: readonly (readonly { readonly state: MemberState }[])[]
): readonly { readonly labels: { readonly state: string }; readonly value: number }[] {
  const all = lists.flat();
  return Object.entries(MemberState)
    .filter(([, value]) => value !== MemberState.UNSPECIFIED)
    .map(([name, value]) => ({
      labels: { state: name },
      value: all.filter(({ state }) => state === value).length,
    }));
}

function samples(read: number | readonly Sample[]): readonly Shown[] {
  const all = typeof read === 'number' ? [{ value: read }] : read;
  return all
    .filter(({ value }) => !Number.isNaN(value))
    .map(({ value, ...rest }) => ({ value, labels: ('labels' in rest && rest.labels) || {} }));
}

function buckets(name: string, labels: Labels, histogram: Histogram): readonly Shown[] {
  const shown: Shown[] = [];
  let below = 0;
  histogram.counts.forEach((count, slot) => {
    below += count;
    const bound = histogram.bounds[slot];
    const le = bound === undefined ? '+Inf' : String(bound);
    shown.push({ metricName: `${name}_bucket`, labels: { ...labels, le }, value: below });
  });
  shown.push({ metricName: `${name}_sum`, labels, value: histogram.sum });
  shown.push({ metricName: `${name}_count`, labels, value: histogram.count });
  return shown;
}
