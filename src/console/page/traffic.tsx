import type { LagAt, RatesAt } from '../model/past.js';
import { Chart } from './chart.js';
import { roughText } from './numbers.js';

const millisecondsText = (value: number): string =>
  value < 1_000 ? `${roughText(value)} ms` : `${roughText(value / 1_000)} s`;

/** Throughput and latency at this server, and how far the nodes of the chain are behind. */
export function Traffic({
  rates,
  lags,
  shownMs,
}: {
  readonly rates: readonly RatesAt[];
  readonly lags: readonly LagAt[];
  readonly shownMs: number;
}) {
  const times = rates.map(({ at }) => at);
  const valuesOf = (of: (rate: RatesAt) => number | undefined) =>
    rates.map((rate) => of(rate) ?? null);
  return (
    <section>
      <h2>Traffic</h2>
      <div class="charts">
        <Chart
          title="Requests per second at this server"
          times={times}
          shownMs={shownMs}
          textOf={roughText}
          lines={[
            { name: 'Writes', colour: 'accent', values: valuesOf((rate) => rate.writesPerSecond) },
            { name: 'Reads', colour: 'wait', values: valuesOf((rate) => rate.readsPerSecond) },
          ]}
        />
        <Chart
          title="Write latency at this server"
          times={times}
          shownMs={shownMs}
          textOf={millisecondsText}
          lines={[
            { name: 'p50', colour: 'wait', values: valuesOf((rate) => rate.writeP50) },
            { name: 'p99', colour: 'accent', values: valuesOf((rate) => rate.writeP99) },
          ]}
        />
        <Chart
          title="Replication lag"
          times={lags.map(({ at }) => at)}
          shownMs={shownMs}
          textOf={roughText}
          lines={[
            {
              name: 'Entries',
              colour: 'accent',
              values: lags.map(({ entries }) => entries ?? null),
            },
          ]}
        />
      </div>
    </section>
  );
}
