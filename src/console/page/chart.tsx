import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import UPlot from 'uplot';
import { clockText } from './numbers.js';
import { isDark } from './theme.js';
import { useWidth } from './width.js';

export interface Line {
  readonly name: string;
  readonly colour: 'accent' | 'wait';
  /** Null: there is none at that time. */
  readonly values: readonly (number | null)[];
}

interface ChartProps {
  readonly title: string;
  /** Milliseconds. */
  readonly times: readonly number[];
  readonly shownMs: number;
  readonly lines: readonly Line[];
  readonly textOf: (value: number) => string;
}

const height = 150;

/** Lines over time. The numbers are those of the newest time, or of the place under the pointer. */
export function Chart({ title, times, shownMs, lines, textOf }: ChartProps) {
  const { ref, width } = useWidth<HTMLDivElement>();
  const plot = useRef<UPlot | undefined>(undefined);
  const [pointed, setPointed] = useState<number | null>(null);
  const dark = isDark();
  const data = [
    times.map((at) => at / 1_000),
    ...lines.map(({ values }) => [...values]),
  ] as UPlot.AlignedData;
  const newest = useRef(data);
  newest.current = data;
  useLayoutEffect(() => {
    if (ref.current === null || width === 0) return;
    const options = optionsOf(ref.current, width, lines, textOf, setPointed);
    const made = new UPlot(options, newest.current, ref.current);
    plot.current = made;
    return () => made.destroy();
  }, [width, dark]);
  useLayoutEffect(() => {
    const now = Date.now();
    plot.current?.setData(data, false);
    plot.current?.setScale('x', { min: (now - shownMs) / 1_000, max: now / 1_000 });
  }, [times, width, dark]);
  const at = pointed ?? times.length - 1;
  return (
    <figure class="chart">
      <figcaption>
        <h3>{title}</h3>
        {pointed !== null && <time>{clockText(times[at] ?? 0)}</time>}
        <dl>
          {lines.map(({ name, colour, values }) => {
            const value = values[at];
            return (
              <div key={name} class={colour}>
                <dt>{name}</dt>
                <dd>{value === null || value === undefined ? '–' : textOf(value)}</dd>
              </div>
            );
          })}
        </dl>
      </figcaption>
      <div ref={ref} />
    </figure>
  );
}

/** A value between two gaps has no line, such as the latency of a rare write. */
function lonePoints({ data }: UPlot, series: number): number[] {
  const known = Array.from<unknown, boolean>(data[series] ?? [], (value) => value !== null);
  return known.flatMap((is, at) => (is && !known[at - 1] && !known[at + 1] ? at : []));
}

function optionsOf(
  element: HTMLElement,
  width: number,
  lines: readonly Line[],
  textOf: (value: number) => string,
  setPointed: (index: number | null) => void,
): UPlot.Options {
  const colours = getComputedStyle(element);
  const colourOf = (name: string): string => colours.getPropertyValue(`--${name}`);
  const axis = {
    stroke: colourOf('soft'),
    font: '12px "Plex Sans", sans-serif',
    ticks: { show: false },
  };
  return {
    ...{ width, height, legend: { show: false }, padding: [6, 26, 0, 0] },
    cursor: {
      y: false,
      drag: { x: false, y: false },
      points: { size: 6 },
      sync: { key: 'charts' },
    },
    scales: {
      x: { range: (_, from, to) => [from, to] },
      y: { range: (_, _from, to) => [0, Math.max(1, to * 1.15)] },
    },
    axes: [
      {
        ...axis,
        grid: { show: false },
        size: 24,
        space: 70,
        values: (_, splits) => splits.map((at) => clockText(at * 1_000)),
      },
      {
        ...axis,
        grid: { stroke: colourOf('line'), width: 1 },
        size: 50,
        space: 36,
        values: (_, splits) => splits.map(textOf),
      },
    ],
    series: [
      {},
      ...lines.map(({ colour }) => ({
        stroke: colourOf(colour),
        width: 1.5,
        points: { show: false, size: 3, filter: lonePoints },
      })),
    ],
    hooks: { setCursor: [({ cursor }) => setPointed(cursor.idx ?? null)] },
  };
}
