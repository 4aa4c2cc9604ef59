import { ChainDrawing } from './chain-drawing.js';
import { newestRevision, rates, report, samples, trouble } from './live.js';
import { countText, numberText } from './numbers.js';
import { Message } from './parts.js';
import { Problems } from './problems.js';
import { TimeLine } from './time-line-view.js';
import { Traffic } from './traffic.js';

export function ChainView() {
  const status = report.value;
  if (status === undefined) {
    return (
      <p class="note">
        {trouble.value === '' ? 'Asking this server about the chain…' : trouble.value}
      </p>
    );
  }
  const before = samples.value.at(-2)?.report;
  const isBusy = before !== undefined && newestRevision(before) < newestRevision(status);
  const serving = status.nodes.filter(({ state }) => state === 'SERVING').length;
  const current = status.nodes.filter(
    ({ role, replica }) => role === 'replica' && replica?.current,
  ).length;
  return (
    <>
      {trouble.value !== '' && (
        <p class="note bad">
          <Message text={trouble.value} /> The page shows the last answer, and asks again.
        </p>
      )}
      <section aria-label="Chain">
        <p class="lead">
          {countText(serving, status.servers.length > 0 ? 'server' : 'node')}{' '}
          {current > 0 && `and ${countText(current, 'replica')} `}
          {serving + current === 1 ? 'serves' : 'serve'} revision{' '}
          <b>{numberText(newestRevision(status))}</b> in epoch <b>{numberText(status.epoch)}</b>
        </p>
        <ChainDrawing status={status} isBusy={isBusy} />
      </section>
      <Problems problems={status.problems} />
      <Problems problems={status.advice} title="Advice" />
      <TimeLine samples={samples.value} />
      <Traffic rates={rates.value} samples={samples.value} />
    </>
  );
}
