import { useState } from 'preact/hooks';
import { recentMs } from '../../telemetry/traffic.js';
import { type History, happeningsOf, type Lane, lanesOf, pauseText } from '../model/time-line.js';
import { spanMs } from './live.js';
import { clockText } from './numbers.js';
import { useWidth } from './width.js';

/* The last hour: what each node did, when no write could be committed, and why. */

const lane = { height: 30, bar: 20 };
/** Pixels that a letter takes, about. */
const letterWidth = 8;
/** Pixels that a role needs within its bar, and the label of a tick. */
const roleWidth = 56;
const tickWidth = 80;
const tickSeconds = [15, 30, 60, 120, 300, 600, 1_800];
const spans = { '3 min': 180_000, '15 min': 900_000, '1 hour': recentMs };
const newsMax = 7;

interface Props {
  readonly history: History;
  /** The coordinators know of no pause before this time; `null`: of none at all. */
  readonly knownSince: number | null;
  readonly shownMs: number;
}

export function TimeLine(props: Props) {
  const { history } = props;
  const { ref, width } = useWidth<HTMLDivElement>();
  const [isAll, setAll] = useState(false);
  const news = happeningsOf(history).filter(({ at }) => at > history.now - recentMs);
  return (
    <section>
      <div class="buttons">
        <h2>The last hour</h2>
        <span class="spans end">
          {Object.entries(spans).map(([name, ms]) => (
            <button
              key={name}
              type="button"
              class="quiet"
              aria-pressed={ms === spanMs.value}
              onClick={() => {
                spanMs.value = ms;
              }}
            >
              {name}
            </button>
          ))}
        </span>
      </div>
      <div ref={ref} class="time-line">
        {width > 0 && <Lanes {...props} width={width} />}
      </div>
      <ul class="legend">
        <li class="serves">serves</li>
        <li class="joins">catches up</li>
        <li class="out">outside the chain</li>
        <li class="gap">no write could be committed</li>
        <li class="veiled">a member; unknown whether it ran</li>
        <li class="election">election</li>
      </ul>
      {news.length === 0 ? (
        <p class="hint">
          {history.views.length === 0
            ? 'No coordinator that answers knows the last hour.'
            : 'The chain has not changed in the last hour.'}
        </p>
      ) : (
        <ol class="news" aria-live="polite">
          {news.slice(0, isAll ? undefined : newsMax).map(({ at, id, text, tone }) => (
            <li key={`${Math.round(at / 1_000)} ${id} ${text}`} class={tone}>
              <time>{clockText(at)}</time>
              <span>{text}</span>
            </li>
          ))}
        </ol>
      )}
      {!isAll && news.length > newsMax && (
        <button type="button" class="quiet older" onClick={() => setAll(true)}>
          Show {news.length - newsMax} older
        </button>
      )}
    </section>
  );
}

function Lanes({ history, knownSince, shownMs, width }: Props & { readonly width: number }) {
  const { now, views, pauses, elections } = history;
  const begin = now - shownMs;
  const first = Math.max(
    0,
    views.findLastIndex(({ at }) => at <= begin),
  );
  const lanes = lanesOf({ ...history, views: views.slice(first) });
  const letters = Math.max(9, ...lanes.map(({ id }) => id.length));
  const labelWidth = Math.min(width / 3, (letters + 1) * letterWidth);
  const xOf = (at: number): number =>
    labelWidth + Math.max(0, 1 - (now - at) / shownMs) * (width - labelWidth);
  const height = (lanes.length + 1) * lane.height;
  const tickMs =
    1_000 * (tickSeconds.find((each) => width - xOf(now - 1_000 * each) >= tickWidth) ?? 3_600);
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
          <text x={xOf(at)} y={height + 16}>
            {index === 0 ? 'now' : agoText(index * tickMs)}
          </text>
        </g>
      ))}
      {lanes.map((each, index) => (
        <NodeLane key={each.id} of={each} y={index * lane.height} xOf={xOf} />
      ))}
      {(knownSince ?? now) > begin && (
        <rect
          class="veil"
          x={xOf(begin)}
          width={xOf(knownSince ?? now) - xOf(begin)}
          height={height - lane.height}
        >
          <title>No running coordinator knows whether these members ran</title>
        </rect>
      )}
      <WritesLane
        pauses={pauses.filter(({ to }) => (to ?? now) > begin)}
        y={lanes.length * lane.height}
        from={knownSince ?? now}
        now={now}
        xOf={xOf}
      />
      {elections
        .filter(({ at }) => at >= begin)
        .map(({ at, text }) => (
          <circle key={text} cx={xOf(at)} cy={height} r="4">
            <title>{text}</title>
          </circle>
        ))}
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
          <g key={`${from} ${phase}`} class={phase}>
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
  readonly pauses: History['pauses'];
  readonly y: number;
  readonly from: number;
  readonly now: number;
  readonly xOf: Scale;
}

function WritesLane({ pauses, y, from, now, xOf }: WritesProps) {
  const middle = y + lane.height / 2;
  return (
    <g class="writes">
      <text x="0" y={y + 20}>
        Writes
      </text>
      <path class="unwatched" d={`M${xOf(0)} ${middle}H${xOf(from)}`}>
        <title>No running coordinator knows of this time</title>
      </path>
      <path d={`M${xOf(from)} ${middle}H${xOf(now)}`} />
      {pauses.map((pause) => (
        <rect
          key={pause.from}
          x={xOf(pause.from)}
          y={middle - lane.bar / 2}
          width={Math.max(3, xOf(pause.to ?? now) - xOf(pause.from))}
          height={lane.bar}
        >
          <title>{pauseText(pause)}</title>
        </rect>
      ))}
    </g>
  );
}
