import type { ArchiveReport, PointReport, TimelineReport } from '../../api/status/archive.js';
import { useAsked } from './asked.js';
import { tick } from './live.js';
import { countText, numberText, timeText } from './numbers.js';
import { Panel } from './panel.js';
import { Time } from './parts.js';
import { ask } from './request.js';

const refreshTicks = 3;

/** Where a point lies on the time axis that all timelines share, in percent. */
type Scale = (point: PointReport) => number;

/** The timelines of the archive: what can be restored, the snapshots, the gaps and the forks. */
export function ArchiveDrawing({ archive }: { readonly archive: ArchiveReport }) {
  const asked = useAsked(
    (signal) => ask<{ readonly timelines: readonly TimelineReport[] }>('/v1/archive', { signal }),
    [],
    `${archive.timeline} ${archive.revision === null} ${Math.floor(tick.value / refreshTicks)}`,
  );
  return (
    <section class="timelines" aria-label="Timelines of the archive">
      <h2>What the archive can restore</h2>
      <Panel of={asked}>
        {({ timelines }) => <Timelines all={timelines} own={archive.timeline} />}
      </Panel>
    </section>
  );
}

function Timelines({
  all,
  own,
}: {
  readonly all: readonly TimelineReport[];
  readonly own: string;
}) {
  const timelines = all.filter(({ spans }) => spans.length > 0);
  if (timelines.length === 0)
    return (
      <p class="note bad">
        No state is known to be restorable. <code>keychaindb archive status</code> reads the archive
        itself.
      </p>
    );
  timelines.sort((a, b) =>
    (a.spans[0]?.from.time ?? '').localeCompare(b.spans[0]?.from.time ?? ''),
  );
  const points = timelines.flatMap(({ spans, gaps }) =>
    [...spans, ...gaps].flatMap<PointReport>(Object.values),
  );
  const times = points.map(({ time }) => Date.parse(time));
  const [first, last] = [Math.min(...times), Math.max(...times)];
  const scale: Scale = ({ time }) =>
    Math.max(0, (100 * (Date.parse(time) - first)) / (last - first || 1));
  return (
    <div>
      {timelines.map((each) => (
        <Timeline key={each.name} timeline={each} isOwn={each.name === own} scale={scale} />
      ))}
      <p class="axis">
        <span>{timeText(first)}</span> <span>{timeText(last)}</span>
      </p>
      <ul class="legend">
        <li class="serves">restorable</li>
        <li class="snapshot">snapshot</li>
        <li class="gap">gap</li>
        <li class="election">fork from the parent</li>
      </ul>
    </div>
  );
}

interface TimelineProps {
  readonly timeline: TimelineReport;
  readonly isOwn: boolean;
  readonly scale: Scale;
}

function Timeline({ timeline, isOwn, scale }: TimelineProps) {
  const { name, parent, fork, spans, gaps, snapshots } = timeline;
  const periods = [
    ...spans.map((span) => ({ kind: 'restorable', ...span })),
    ...gaps.map(({ after, before }) => ({ kind: 'gap', from: after, to: before })),
  ].sort((a, b) => a.from.index - b.from.index);
  const mark = (kind: string, from: PointReport, to = from) => (
    <span
      key={`${kind} ${from.index} ${from.time}`}
      data-kind={kind}
      style={{ left: `${scale(from)}%`, width: `${scale(to) - scale(from)}%` }}
      title={`${kind}: revision ${from.revision}, ${timeText(from.time)}`}
    />
  );
  return (
    <div class="timeline">
      <p>
        <code>{name}</code> {isOwn && <b>this cluster</b>}{' '}
        <small>
          {countText(snapshots.length, 'snapshot')}
          {parent && `, from ${parent.slice(0, 8)}…`}
          {fork?.revision ? ` at revision ${numberText(fork.revision)}` : ''}
        </small>
      </p>
      <div class="lane" aria-hidden="true">
        {periods.map(({ kind, from, to }) => mark(kind, from, to))}
        {snapshots.map((snapshot) => mark('snapshot', snapshot))}
        {fork?.revision ? mark('fork', fork) : null}
      </div>
      <ul>
        {periods.map(({ kind, from, to }) => (
          <li key={kind + from.index} data-kind={kind}>
            {kind === 'gap' ? 'Gap' : 'Restorable'} from revision {numberText(from.revision)} (
            <Time at={from.time} />) to {numberText(to.revision)} (<Time at={to.time} />)
          </li>
        ))}
      </ul>
    </div>
  );
}
