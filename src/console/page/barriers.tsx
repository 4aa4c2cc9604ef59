import type { WatchList } from '../../api/rest/watch-list.js';
import { fromBase64, keyText } from '../model/key-text.js';
import { type BarrierState, isPlace, type Queue } from '../model/locks.js';
import { useAsked } from './asked.js';
import { ClientOfKey } from './client-of-key.js';
import { tick } from './live.js';
import { countText, numberText } from './numbers.js';
import { Panel } from './panel.js';
import { linkTo } from './place.js';
import { ask } from './request.js';

/** Clients that a barrier names. */
const namedMax = 5;

/** The clients of `locks.meet`. */
export function Barrier({
  contenders,
  parties,
  hasPassed,
}: Pick<Queue, 'contenders'> & BarrierState) {
  return (
    <p>
      A barrier:{' '}
      <b>
        {numberText(contenders.length)} of {numberText(parties)}
      </b>{' '}
      {hasPassed ? 'have passed, and not left yet' : 'wait'}.
      <small>
        {contenders
          .slice(0, namedMax)
          .map(({ key }, at) => [at > 0 && ', ', <ClientOfKey key={key} name={key} />])}
        {contenders.length > namedMax && ', …'}
      </small>
    </p>
  );
}

/** The keys of `locks.untilAbsent`. Its clients store nothing, so only their watches show them. */
export function Gates({ queues }: { readonly queues: readonly Queue[] }) {
  const asked = useAsked((signal) => ask<WatchList>('/v1/watches', { signal }), [], tick.value);
  const gatesIn = ({ watched }: WatchList) =>
    watched
      .filter(({ type, forDeletions }) => type === 'key' && forDeletions > 0)
      .map(({ from, forDeletions }) => ({ key: keyText(fromBase64(from)), forDeletions }))
      .filter(({ key }) => !isPlace(key, queues));
  return (
    <Panel of={asked}>
      {(list) => (
        <ul class="cards">
          {gatesIn(list).map(({ key, forDeletions }) => (
            <li key={key} class="panel">
              <h3>
                <a href={linkTo('keys', { key })}>{key}</a>
              </h3>
              <p>
                A gate: at this server, {countText(forDeletions, 'client waits', 'clients wait')}{' '}
                until the key is deleted.
              </p>
            </li>
          ))}
        </ul>
      )}
    </Panel>
  );
}
