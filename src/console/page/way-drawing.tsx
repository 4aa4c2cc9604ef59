import { type Extent, type Hop, timeText, type Way } from '../model/hops.js';
import { numberText } from './numbers.js';
import { useWidth } from './width.js';

/* One write: down the chain to the disk of each node, and the tail's commit back to each of them. */

const row = { height: 54, bar: 16 };
const right = 66;

export function WayDrawing({ way }: { readonly way: Way }) {
  const { ref, width } = useWidth<HTMLDivElement>();
  const left = width < 600 ? 84 : 130;
  const xOf = (micros: number): number =>
    left + (Math.max(0, micros) / Math.max(1, way.lengthUs)) * (width - left - right);
  // The client has its response before the last node is done.
  const request = way.hops.find(({ role }) => role === 'proxy')?.whole;
  const tookUs = request === undefined ? way.lengthUs : request.to - request.from;
  const height = way.hops.length * row.height;
  return (
    <figure class="way">
      <figcaption>
        {way.revision === '' ? 'This request' : `Revision ${numberText(way.revision)}`} took{' '}
        <b>{timeText(tookUs)}</b>
      </figcaption>
      <div ref={ref}>
        {width > 0 && (
          <svg width={width} height={height} role="img" aria-label={inWords(way)}>
            {way.hops.map((hop, index) => (
              <HopRow
                key={`${hop.role} ${hop.instance}`}
                hop={hop}
                y={index * row.height}
                xOf={xOf}
              />
            ))}
            {way.hops.slice(1).map((hop, index) => (
              <Steps
                key={`${hop.role} ${hop.instance}`}
                from={way.hops[index]}
                to={hop}
                y={index * row.height}
                xOf={xOf}
              />
            ))}
            <Acknowledgments hops={way.hops} xOf={xOf} />
          </svg>
        )}
      </div>
      <ul class="legend">
        <li class="whole">has the write, and waits for the others</li>
        <li class="syncs">stores it on its disk</li>
        <li class="step">passes it on</li>
        <li class="ack">acknowledges it</li>
      </ul>
    </figure>
  );
}

type Scale = (micros: number) => number;

function HopRow({ hop, y, xOf }: { readonly hop: Hop; readonly y: number; readonly xOf: Scale }) {
  const middle = y + row.height / 2;
  const { whole, syncs } = hop;
  const bar = (extent: Extent, name: string) => (
    <rect
      class={name}
      x={xOf(extent.from)}
      y={middle - row.bar / 2}
      width={Math.max(2, xOf(extent.to) - xOf(extent.from))}
      height={row.bar}
      rx="3"
    />
  );
  return (
    <g>
      <text class="role" x="0" y={middle - 2}>
        {hop.role}
      </text>
      <text class="label" x="0" y={middle + 14}>
        {hop.instance}
      </text>
      {bar(whole, 'whole')}
      {syncs !== undefined && bar(syncs, 'syncs')}
      <text class="label" x={xOf(whole.to) + 8} y={middle + 5}>
        {timeText(whole.to - whole.from)}
      </text>
    </g>
  );
}

/** The write on its way from one row to the next. */
function Steps({
  from,
  to,
  y,
  xOf,
}: {
  readonly from: Hop | undefined;
  readonly to: Hop;
  readonly y: number;
  readonly xOf: Scale;
}) {
  if (from === undefined) return null;
  const [top, bottom] = [y + row.height / 2 + row.bar / 2, y + row.height * 1.5 - row.bar / 2];
  const sent = from.syncs?.from ?? from.whole.from;
  const down = xOf(to.whole.from);
  return <path class="step" d={`M${Math.min(xOf(sent), down)} ${top}L${down} ${bottom}`} />;
}

/** R15: the tail notifies each member. A proxy hears of the commit from the node of its own server, or else from the head. */
function Acknowledgments({ hops, xOf }: { readonly hops: readonly Hop[]; readonly xOf: Scale }) {
  const endOf = (index: number): number =>
    hops[index]?.acknowledges?.from ?? hops[index]?.whole.to ?? 0;
  const lines = hops.slice(0, -1).map(({ role, instance }, index) => {
    const near = hops.findLastIndex((hop) => hop.instance === instance.split('/')[0]);
    const source = role === 'proxy' ? Math.max(1, near) : hops.length - 1;
    const from = `${xOf(Math.min(endOf(source), endOf(index)))} ${(source + 0.5) * row.height - row.bar / 2}`;
    return `M${from}L${xOf(endOf(index))} ${(index + 0.5) * row.height + row.bar / 2}`;
  });
  return <path class="ack" d={lines.join('')} />;
}

function inWords({ hops }: Way): string {
  const each = hops.map(({ role, instance, whole, syncs }) => {
    const stored = syncs === undefined ? '' : `, stored within ${timeText(syncs.to - syncs.from)}`;
    return `${role} ${instance} from ${timeText(whole.from)} to ${timeText(whole.to)}${stored}`;
  });
  return `The way of the write: ${each.join('; ')}`;
}
