import {
  happeningsOf,
  type Lane,
  lanesOf,
  type Sample,
  type WriteGap,
  writeGapsOf,
} from '../model/time-line.js';
import { clockText } from './numbers.js';
import { useWidth } from './width.js';

/* The last minutes: what each node did, when no write could be committed, and why. */

const shown = { leastMs: 30_000, mostMs: 180_000 };
const lane = { height: 30, bar: 20 };
const labelWidth = 92;
/** Pixels that a role needs within its bar. */
const roleWidth = 50;
const newsMax = 8;

export function TimeLine({ samples }: { readonly samples: readonly Sample[] }) {
  const { ref, width } = useWidth<HTMLDivElement>();
  const now = samples.at(-1)?.at ?? 0;
  const openMs = now - (samples[0]?.at ?? now);
  const shownMs = Math.max(shown.leastMs, Math.min(shown.mostMs, openMs));
  const seen = samples.filter(({ at }) => at >= now - shownMs);
  const news = happeningsOf(samples).slice(0, newsMax);
  return (
    <section>
      <h2>The last minutes</h2>
      <div ref={ref} class="time-line">
        {width > 0 && <Lanes samples={seen} now={now} shownMs={shownMs} width={width} />}
      </div>
      <ul class="legend">
        <li class="serves">serves</li>
        <li class="joins">catches up</li>
        <li class="gap">no write could be committed</li>
      </ul>
      {news.length === 0 ? (
        <p class="hint">The chain has not changed since this page was opened.</p>
      ) : (
        <ol class="news" aria-live="polite">
          {news.map(({ at, id, text, tone }) => (
            <li key={`${at} ${id} ${text}`} class={tone}>
              <time>{clockText(at)}</time>
              <span>{text}</span>
            </li>
          ))}
        </ol>
      )}
    </section>
  );
}

interface LanesProps {
  readonly samples: readonly Sample[];
  readonly now: number;
  readonly shownMs: number;
  readonly width: number;
}

function Lanes({ samples, now, shownMs, width }: LanesProps) {
  const lanes = lanesOf(samples);
  const gaps = writeGapsOf(samples);
  const xOf = (at: number): number =>
    labelWidth + Math.max(0, 1 - (now - at) / shownMs) * (width - labelWidth);
  const height = (lanes.length + 1) * lane.height;
  const tickMs = shownMs > 90_000 ? 30_000 : 15_000;
  const ticks = Array.from(
    { length: Math.floor(shownMs / tickMs) + 1 },
    (_, index) => now - index * tickMs,
  );
  return (
    <svg
      width={width}
      height={height + 22}
      role="img"
      aria-label="Time line of the chain; the list below says the same"
    >
      {ticks.map((at, index) => (
        <g key={index} class="tick">
          <path d={`M${xOf(at)} 0V${height}`} />
          {(index % 2 === 0 || width > 700) && (
            <text x={xOf(at)} y={height + 16}>
              {index === 0 ? 'now' : agoText(index * tickMs)}
            </text>
          )}
        </g>
      ))}
      {lanes.map((each, index) => (
        <NodeLane key={each.id} of={each} y={index * lane.height} xOf={xOf} />
      ))}
      <WritesLane
        gaps={gaps}
        y={lanes.length * lane.height}
        from={samples[0]?.at ?? now}
        now={now}
        xOf={xOf}
      />
    </svg>
  );
}

function agoText(milliseconds: number): string {
  const minutes = milliseconds / 60_000;
  return Number.isInteger(minutes) ? `−${minutes} min` : `−${milliseconds / 1_000} s`;
}

type Scale = (at: number) => number;

function NodeLane({
  of: { id, stretches },
  y,
  xOf,
}: {
  readonly of: Lane;
  readonly y: number;
  readonly xOf: Scale;
}) {
  const top = y + (lane.height - lane.bar) / 2;
  return (
    <g>
      <text x="0" y={y + 20}>
        {id}
      </text>
      {stretches.map(({ from, to, phase, role }) => {
        // A gap of one pixel shows where the next stretch begins.
        const width = Math.max(1, xOf(to) - xOf(from) - 1);
        const word = role || phase;
        return (
          <g key={from} class={phase}>
            <rect x={xOf(from)} y={top} width={width} height={lane.bar}>
              <title>{`${id}: ${word}, ${clockText(from)} to ${clockText(to)}`}</title>
            </rect>
            {width > roleWidth && phase !== 'unknown' && (
              <text x={xOf(from) + 8} y={y + 20}>
                {word}
              </text>
            )}
          </g>
        );
      })}
    </g>
  );
}

interface WritesProps {
  readonly gaps: readonly WriteGap[];
  readonly y: number;
  readonly from: number;
  readonly now: number;
  readonly xOf: Scale;
}

function WritesLane({ gaps, y, from, now, xOf }: WritesProps) {
  const middle = y + lane.height / 2;
  return (
    <g class="writes">
      <text x="0" y={y + 20}>
        Writes
      </text>
      <path d={`M${xOf(from)} ${middle}H${xOf(now)}`} />
      {gaps.map((gap) => (
        <rect
          key={gap.from}
          x={xOf(gap.from)}
          y={middle - lane.bar / 2}
          width={Math.max(3, xOf(gap.to ?? now) - xOf(gap.from))}
          height={lane.bar}
        >
          <title>No write could be committed</title>
        </rect>
      ))}
    </g>
  );
}
