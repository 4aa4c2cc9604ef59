import type { Registry } from '@prometheus-io/client';
import { memoryLimitBytes } from '../base/process-usage.js';
import { MemberState, type View } from '../gen/keychaindb/v1/coordinator.js';
import type { StorageEngine } from '../log/engine/engine.js';
import type { Histogram } from './histogram.js';
import type { Aggregator, MetricSamples } from './metrics-sum.js';
import type { RequestMeter } from './request-meter.js';
import type { Instance } from './span.js';
import type { Traces } from './traces.js';

type Labels = Readonly<Record<string, string>>;

interface Sample {
  /** Set for the parts of a histogram. */
  readonly metricName?: string;
  readonly labels?: Labels;
  readonly value: number;
}

/** The present value of a metric, or one for each set of labels. True is 1. NaN and undefined are unknown, and not shown. */
type Reading = number | boolean | undefined | readonly Sample[];

/**
 * Metrics by their names after `keychaindb_`. A name that ends with `_total` is a counter, and any other one a gauge.
 * `aggregator` combines the values of a gauge if several processes count as one.
 */
export type MetricTable<Source> = Readonly<
  Record<
    string,
    readonly [help: string, read: (source: Source) => Reading, aggregator?: Aggregator]
  >
>;

export interface Queue {
  readonly name: string;
  readonly length: number;
  readonly limit: number;
}

interface Definition {
  readonly name: string;
  readonly help: string;
  readonly type: 'gauge' | 'counter' | 'histogram';
  readonly aggregator: Aggregator;
}

/** The metrics of all roles of a process. Several roles may add values to one metric. */
interface Catalogue {
  readonly own: Instance;
  readonly defined: Map<string, Definition & { readonly sources: (() => readonly Sample[])[] }>;
  registry?: Promise<Registry>;
}

const spanMetrics: MetricTable<Traces> = {
  spans_recorded_total: ['Spans made.', (t) => t.recorded],
  spans_exported_total: ['Spans that the collector took.', (t) => t.exports.exported],
  spans_dropped_total: [
    'Spans lost: the queue was full, or the collector refused or did not answer.',
    (t) => t.exports.dropped,
  ],
};

const queueMetrics: MetricTable<readonly Queue[]> = {
  queue_length: [
    'What waits in a queue, in its unit.',
    (all) => all.map(({ name, length }) => ({ labels: { queue: name }, value: length })),
    'sum',
  ],
  queue_limit: [
    'The bound of a queue: what comes beyond is refused.',
    (all) => all.map(({ name, limit }) => ({ labels: { queue: name }, value: limit })),
    'sum',
  ],
};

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
    const metrics = new Metrics({ own, defined: new Map() }, {});
    metrics.gauge('keychaindb_build_info', 'Always 1; the version is a label.', () => [
      { labels: { version }, value: 1 },
    ]);
    metrics.gauge(
      'keychaindb_memory_limit_bytes',
      'The memory of the container, or else of the machine.',
      memoryLimitBytes,
    );
    metrics.table(spanMetrics, () => traces);
    metrics.queues(() => [
      { name: 'spans', length: traces.exports.queued, limit: traces.exports.limit },
    ]);
    return metrics;
  }

  /** For one role of a process with several: the role's values carry its own labels `role` and `id`. */
  ofRole(own: Instance): Metrics {
    return new Metrics(this.#catalogue, labelsOf(own));
  }

  /** @param aggregator how values are combined if several processes count as one */
  gauge(name: string, help: string, read: () => Reading, aggregator: Aggregator = 'max'): void {
    this.#add({ name, help, type: 'gauge', aggregator }, read);
  }

  counter(name: string, help: string, read: () => Reading): void {
    this.#add({ name, help, type: 'counter', aggregator: 'sum' }, read);
  }

  histogram(
    name: string,
    help: string,
    read: () => Iterable<{ readonly labels?: Labels; readonly histogram: Histogram }>,
  ): void {
    this.#add({ name, help, type: 'histogram', aggregator: 'sum' }, () =>
      [...read()].flatMap(({ labels = {}, histogram }) => buckets(name, labels, histogram)),
    );
  }

  table<Source>(table: MetricTable<Source>, source: () => Source | undefined): void {
    for (const [name, [help, of, aggregator]] of Object.entries(table)) {
      const read = (): Reading => {
        const present = source();
        return present === undefined ? undefined : of(present);
      };
      if (name.endsWith('_total')) this.counter(`keychaindb_${name}`, help, read);
      else this.gauge(`keychaindb_${name}`, help, read, aggregator);
    }
  }

  /** Requests by verb, code and reason, and their latency by verb. */
  requests(meter: RequestMeter): void {
    const help = 'Answered requests by verb, gRPC status and reason.';
    this.counter('keychaindb_requests_total', help, () =>
      meter.counts.map(({ count, ...labels }) => ({ labels, value: count })),
    );
    this.histogram(
      'keychaindb_request_duration_seconds',
      'Time from the arrival of a request to its answer, by verb.',
      () => [...meter.durations].map(([verb, histogram]) => ({ labels: { verb }, histogram })),
    );
  }

  /** Lengths and limits of queues; may be called more than once. */
  queues(read: () => readonly Queue[]): void {
    this.table(queueMetrics, read);
  }

  /** In Prometheus' text format. */
  async text(): Promise<string> {
    return (await this.#registry()).metrics();
  }

  /** The same as data, to be combined with the metrics of other processes. */
  async samples(): Promise<MetricSamples> {
    // The library declares the types as numbers, but returns words.
    return (await (await this.#registry()).getMetricsAsJSON()) as unknown as MetricSamples;
  }

  /** A server answers scrapes before its roles have defined their metrics. */
  async #registry(): Promise<Registry> {
    this.#catalogue.registry ??= load(this.#catalogue.own);
    const registry = await this.#catalogue.registry;
    for (const { sources, ...definition } of this.#catalogue.defined.values()) {
      if (registry.getSingleMetric(definition.name) !== undefined) continue;
      const get = async () => ({ ...definition, values: sources.flatMap((read) => read()) });
      const metric = { ...definition, get };
      // The registry's type demands the library's own class, but these objects have all that it uses.
      registry.registerMetric(metric as unknown as Parameters<Registry['registerMetric']>[0]);
    }
    return registry;
  }

  #add(definition: Definition, read: () => Reading): void {
    const { defined } = this.#catalogue;
    const metric = defined.get(definition.name) ?? { ...definition, sources: [] };
    defined.set(definition.name, metric);
    metric.sources.push(() => {
      const reading = read();
      return (typeof reading === 'object' ? reading : [{ value: Number(reading) }])
        .filter(({ value }) => !Number.isNaN(value))
        .map((sample: Sample) => ({ ...sample, labels: { ...this.#labels, ...sample.labels } }));
    });
  }
}

function labelsOf({ service, instance }: Instance): Labels {
  return { role: service.replace(/^keychaindb-/, ''), id: instance };
}

/** Loads the library at the first request: a starting process has other things to load. */
async function load(own: Instance): Promise<Registry> {
  const { collectDefaultMetrics, Counter, Registry } = await import('@prometheus-io/client');
  const registry = new Registry();
  registry.setDefaultLabels(labelsOf(own));
  // Each sample of the event loop wakes the process. By default there are 100 a second for its lag, and 10 for its utilization, which is not shown.
  const sampling = { eventLoopMonitoringPrecision: 50, eventLoopUtilizationTimeout: 2 ** 31 - 1 };
  collectDefaultMetrics({ register: registry, ...sampling });
  for (const kind of ['summary', 'histogram']) {
    registry.removeSingleMetric(`nodejs_eventloop_utilization_${kind}`);
  }
  // The library counts CPU time from when it was loaded: add the time that the process used before.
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
  return registry;
}

/** The number of members in each state; every state is shown. */
export function membersByState(view: View | undefined): readonly Sample[] {
  const all = [...(view?.members ?? []), ...(view?.others ?? [])];
  return Object.entries(MemberState)
    .filter(([, value]) => value !== MemberState.UNSPECIFIED)
    .map(([name, value]) => ({
      labels: { state: name },
      value: all.filter(({ state }) => state === value).length,
    }));
}

function buckets(name: string, labels: Labels, histogram: Histogram): readonly Sample[] {
  let below = 0;
  const counts = [...histogram.counts].map((count, slot) => {
    below += count;
    const le = String(histogram.bounds[slot] ?? '+Inf');
    return { metricName: `${name}_bucket`, labels: { ...labels, le }, value: below };
  });
  return [
    ...counts,
    { metricName: `${name}_sum`, labels, value: histogram.sum },
    { metricName: `${name}_count`, labels, value: histogram.count },
  ];
}

/** The metrics that RocksDB keeps itself. */
export function storageMetrics(metrics: Metrics, engine: StorageEngine): void {
  const properties: readonly (readonly [name: string, property: string, help: string])[] = [
    ['sst_bytes', 'rocksdb.total-sst-files-size', 'Bytes in table files.'],
    ['live_data_bytes', 'rocksdb.estimate-live-data-size', 'Bytes that are live, estimated.'],
    ['memtable_bytes', 'rocksdb.cur-size-all-mem-tables', 'Bytes in memtables.'],
    ['block_cache_bytes', 'rocksdb.block-cache-usage', 'Bytes in the block cache.'],
    [
      'table_readers_bytes',
      'rocksdb.estimate-table-readers-mem',
      'Bytes of indexes and filters of open tables, estimated.',
    ],
    ['keys', 'rocksdb.estimate-num-keys', 'Keys, estimated: log, versions and sessions.'],
    ['level0_files', 'rocksdb.num-files-at-level0', 'Files at level 0.'],
    ['pending_compaction_bytes', 'rocksdb.estimate-pending-compaction-bytes', 'Bytes to compact.'],
    ['running_compactions', 'rocksdb.num-running-compactions', 'Compactions that run.'],
    ['write_stopped', 'rocksdb.is-write-stopped', '1 where RocksDB takes no writes.'],
    ['background_errors', 'rocksdb.background-errors', 'Errors in the background, ever.'],
  ];
  for (const [name, property, help] of properties) {
    metrics.gauge(`keychaindb_rocksdb_${name}`, help, () => engine.property?.(property));
  }
}
