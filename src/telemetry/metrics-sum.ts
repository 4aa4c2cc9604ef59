/** How the values of several processes are combined. */
export type Aggregator = 'sum' | 'min' | 'max' | 'average' | 'first' | 'omit';

interface MetricValue {
  /** Set if it differs from the metric's name: for the parts of a histogram. */
  readonly metricName?: string;
  readonly labels: Readonly<Record<string, string | number>>;
  readonly value: number;
}

interface SampledMetric {
  readonly name: string;
  readonly help: string;
  readonly type: string;
  readonly aggregator: Aggregator;
  readonly values: readonly MetricValue[];
}

/** The metrics of one process at one moment, as data that can go to another process. */
export type MetricSamples = readonly SampledMetric[];

/**
 * The sum of the metrics of several processes that count as one. Counters never shrink when a process ends and another
 * takes its place: the last known counts of the ended process stay in the sum. (Otherwise Prometheus would take the smaller
 * sum for a restart, and count the other processes' values again.)
 */
export class MetricsSum {
  readonly #latest = new Map<number, MetricSamples>();
  #ended: MetricSamples = [];

  /** @param part the number of the process; free again when the process has ended */
  seen(part: number, samples: MetricSamples): void {
    this.#latest.set(part, samples);
  }

  ended(part: number): void {
    const samples = this.#latest.get(part) ?? [];
    this.#latest.delete(part);
    this.#ended = added([...this.#ended, ...samples.filter(isGrowing)]);
  }

  /** In Prometheus' text format. */
  async text(): Promise<string> {
    const { Registry } = await import('@prometheus-io/client');
    const all = [...this.#latest.values(), this.#ended].map((samples) => [...samples]);
    return Registry.aggregate(all).metrics();
  }
}

function isGrowing({ type }: SampledMetric): boolean {
  return type === 'counter' || type === 'histogram';
}

/** One metric of each name. */
function added(samples: MetricSamples): MetricSamples {
  const byName = new Map<string, SampledMetric>();
  for (const metric of samples) {
    const values = new Map<string, MetricValue>();
    for (const each of [...(byName.get(metric.name)?.values ?? []), ...metric.values]) {
      const key = keyOf(each);
      values.set(key, { ...each, value: each.value + (values.get(key)?.value ?? 0) });
    }
    byName.set(metric.name, { ...metric, values: [...values.values()] });
  }
  return [...byName.values()];
}

function keyOf({ metricName = '', labels }: MetricValue): string {
  return JSON.stringify([
    metricName,
    ...Object.entries(labels).sort(([a], [b]) => (a < b ? -1 : 1)),
  ]);
}
