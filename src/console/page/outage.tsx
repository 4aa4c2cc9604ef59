import type { AvailabilityReport } from '../../api/status/availability.js';
import { noAnswer } from '../model/refusal.js';
import { report, trouble } from './live.js';
import { Message } from './parts.js';
import { place } from './place.js';

const requests: Readonly<Record<keyof AvailabilityReport, string>> = {
  writes: 'Writes',
  strongReads: 'Strong reads and watches',
  localReads: 'Local reads',
};

/** On every page: what does not work now, what still does, and where the remedy is. */
export function Outage() {
  if (trouble.value?.reason === noAnswer) {
    return (
      <p class="note bad outage" role="status">
        <b>This server does not answer.</b> The rest of the cluster may be well. Start this server,
        or open the console of another one. The page asks again.
      </p>
    );
  }
  const availability = trouble.value === undefined ? report.value?.availability : undefined;
  if (availability === undefined || availability.writes === '') return null;
  const kinds = Object.keys(requests) as readonly (keyof AvailabilityReport)[];
  return (
    <section class="note bad outage" aria-label="What works now">
      <ul>
        {kinds.map((kind) => (
          <li key={kind} class={availability[kind] === '' ? 'works' : ''}>
            <b>
              {requests[kind]} {availability[kind] === '' ? 'work.' : 'have stopped:'}
            </b>{' '}
            {availability[kind] !== '' && <Message text={availability[kind]} />}
            {kind === 'localReads' && availability[kind] === '' && 'They may return stale data.'}
          </li>
        ))}
      </ul>
      {place.value.view !== 'chain' && <a href="#/chain">See what to repair</a>}
    </section>
  );
}
