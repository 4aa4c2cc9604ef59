import type { ArchiveReport } from '../../api/status/archive.js';
import { copiesText } from '../../api/status/copies-text.js';
import type { RecentReport } from '../../api/status/recent.js';
import type { StatusReport } from '../../api/status/report.js';
import { slotMs } from '../../telemetry/traffic.js';
import { type Past, pastOf, pointsOf } from '../model/past.js';
import { ArchiveDrawing } from './archive-drawing.js';
import { useAsked } from './asked.js';
import { ChainDrawing } from './chain-drawing.js';
import { isBusy, lags, rates, report, revision, spanMs, status, trouble } from './live.js';
import { clockText, countText, durationText, numberText } from './numbers.js';
import { Panel } from './panel.js';
import { Alert, Sentence } from './parts.js';
import { Problems } from './problems.js';
import { ask } from './request.js';
import { TimeLine } from './time-line-view.js';
import { Traffic } from './traffic.js';

export function ChainView() {
  const archive = report.value?.archive;
  return (
    <>
      <Panel of={status.value} loading="Asking this server about the chain…">
        {(answer) => <Chain status={answer} />}
      </Panel>
      {report.value && <LastHour status={report.value} />}
      {archive && <ArchiveDrawing archive={archive} />}
    </>
  );
}

function Chain({ status }: { readonly status: StatusReport }) {
  const { copies, zones } = status;
  return (
    <>
      <section aria-label="Chain">
        <p class="lead">
          {servingText(status)} revision <b>{numberText(revision.value)}</b> in epoch{' '}
          <b>{numberText(status.epoch)}</b>
        </p>
        <ChainDrawing status={status} isBusy={isBusy.value} />
        {zones.length > 0 && (
          <div class="copies">
            <h2>Zones</h2>
            <p>The chain stays in {zones.join(', ')}, from head to tail.</p>
          </div>
        )}
        {copies.count > 0 && (
          <div class="copies">
            <h2>Copies</h2>
            <p class={copies.count < copies.minimum ? 'bad' : ''}>{copiesText(copies)}</p>
          </div>
        )}
        <Archive status={status} />
      </section>
      <Problems problems={status.problems} />
      <Problems problems={status.advice} title="Advice" />
      <Evictions evictions={status.evictions} />
    </>
  );
}

/** The headline, up to the revision. */
function servingText({ nodes, servers, availability }: StatusReport): string {
  if (availability.strongReads !== '') return 'The chain waits at';
  const serving = nodes.filter(({ state }) => state === 'SERVING').length;
  const current = nodes.filter(
    ({ role, replica }) => role === 'replica' && replica?.current,
  ).length;
  const members = countText(serving, servers.length > 0 ? 'server' : 'node');
  const replicas = current > 0 ? ` and ${countText(current, 'replica')}` : '';
  return `${members}${replicas} ${serving + current === 1 ? 'serves' : 'serve'}`;
}

function Evictions({ evictions }: { readonly evictions: StatusReport['evictions'] }) {
  if (evictions.length === 0) return null;
  return (
    <section class="problems">
      <h2>Evictions in the last hour</h2>
      <ul>
        {evictions.toReversed().map(({ id, at, epoch, cause, evidence }) => (
          <li key={`${epoch} ${id}`} class="passing">
            <p>
              <time dateTime={at}>{clockText(Date.parse(at))}</time> <b>{id}</b> ({cause}){' '}
              {evidence}
            </p>
          </li>
        ))}
      </ul>
    </section>
  );
}

function Archive({ status: { archive, availability } }: { readonly status: StatusReport }) {
  // Only nodes that are heard name their archive.
  if (archive === null && availability.strongReads !== '') return null;
  const isBad = archive !== null && (archive.revision === null || archive.error !== '');
  return (
    <div class="archive">
      <h2>Archive</h2>
      <p class={isBad ? 'bad' : ''}>
        <Sentence text={lossText(archive)} /> {archive && <small>{archive.url}</small>}
      </p>
      {archive?.error && <Alert text={archive.error} />}
    </div>
  );
}

function lossText(archive: ArchiveReport | null): string {
  if (!archive) return 'none: `server --archive URL` backs up every second';
  const { revision, lagMs, gaps } = archive;
  if (trouble.value !== undefined) return 'its lag is unknown while the status is stale';
  if (lagMs === null) return 'no server writes to it now, so its lag is unknown';
  if (revision === null) return 'nothing is known to be restorable';
  const lost = lagMs === 0 ? 'no write' : `the last ${durationText(Math.max(1_000, lagMs))}`;
  const holes =
    gaps === 0 ? '' : ` It has ${countText(gaps, 'gap')}: see \`keychaindb archive status\`.`;
  return `losing all servers now would cost ${lost}: revision ${numberText(revision)} can be restored.${holes}`;
}

/** A younger cluster is drawn from its beginning, but on at least this much time. */
const shownMsMin = 30_000;

async function askPast(signal: AbortSignal): Promise<Past> {
  const sentAt = Date.now();
  const recent = await ask<RecentReport>('/v1/recent', { signal });
  return pastOf(recent, { sentAt, cameAt: Date.now() });
}

function LastHour({ status: { epoch, term, nodes } }: { readonly status: StatusReport }) {
  const now = status.value.answeredAt ?? 0;
  // A pause ends when the last member has taken up the new view.
  const changes = [epoch, term, ...nodes.map(({ activeEpoch }) => activeEpoch)].join();
  const asked = useAsked(askPast, [], `${changes} ${Math.floor(now / slotMs)}`);
  return (
    <Panel of={asked} loading="Asking the coordinators about the last hour…">
      {(past) => {
        const knownMs = now - (past.views[0]?.at ?? now);
        const shownMs = Math.max(shownMsMin, Math.min(spanMs.value, knownMs));
        const history = { ...past, now, present: nodes };
        return (
          <>
            <TimeLine history={history} knownSince={past.knownSince} shownMs={shownMs} />
            <Traffic
              rates={pointsOf(past.rates, rates.value, shownMs)}
              lags={pointsOf(past.lags, lags.value, shownMs)}
              shownMs={shownMs}
            />
          </>
        );
      }}
    </Panel>
  );
}
