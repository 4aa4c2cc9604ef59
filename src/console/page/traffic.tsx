import type { Sample } from '../model/time-line.js';
import { Chart } from './chart.js';
import type { RatesAt } from './live.js';
import { roughText } from './numbers.js';

const millisecondsText = (value: number): string =>
  value < 1_000 ? `${roughText(value)} ms` : `${roughText(value / 1_000)} s`;

/** Throughput and latency at this server, and how far the nodes of the chain are behind. */
export function Traffic({
  rates,
  samples,
}: {
  readonly rates: readonly RatesAt[];
  readonly samples: readonly Sample[];
}) {
  const times = rates.map(({ at }) => at);
  const valuesOf = (of: (rate: RatesAt) => number | undefined) =>
    rates.map((rate) => of(rate) ?? null);
  const lags = samples.filter((_, index) => index % 2 === 0);
  return (
    <section>
      <h2>Traffic</h2>
      <div class="charts">
        <Chart
          title="Requests per second at this server"
          times={times}
          textOf={roughText}
          lines={[
            { name: 'Writes', colour: 'accent', values: valuesOf((rate) => rate.writesPerSecond) },
            { name: 'Reads', colour: 'soft', values: valuesOf((rate) => rate.readsPerSecond) },
          ]}
        />
        <Chart
          title="Write latency at this server"
          times={times}
          textOf={millisecondsText}
          lines={[
            { name: 'p50', colour: 'soft', values: valuesOf((rate) => rate.writeP50) },
            { name: 'p99', colour: 'accent', values: valuesOf((rate) => rate.writeP99) },
          ]}
        />
        <Chart
          title="Replication lag"
          times={lags.map(({ at }) => at)}
          textOf={roughText}
          lines={[{ name: 'Entries', colour: 'accent', values: lags.map(lagIn) }]}
        />
      </div>
    </section>
  );
}

function lagIn({ report }: Sample): number | null {
  const lags = report?.nodes.flatMap(({ lag }) => lag ?? []) ?? [];
  return lags.length === 0 ? null : Math.max(...lags);
}
