import type { NodeRow, StatusReport } from '../../api/status/report.js';
import { isOutsideSpare, kindText, replicasBySource } from '../model/replicas.js';
import { phaseOf, secondsOf } from '../model/time-line.js';
import { clockText, numberText } from './numbers.js';
import { linkTo } from './place.js';
import { useWidth } from './width.js';

/* The chain, head to tail, with its replicas, the nodes outside of it and the coordinators. */

const card = { height: 139, least: 168, most: 420, gap: 52 };
const between = 34;

interface Spot {
  readonly node: NodeRow;
  readonly x: number;
  readonly y: number;
  /** The node gets writes from the one before it. */
  readonly isLinked: boolean;
}

export function ChainDrawing({
  status,
  isBusy,
}: {
  readonly status: StatusReport;
  readonly isBusy: boolean;
}) {
  const { ref, width } = useWidth<HTMLDivElement>();
  const nodes = status.nodes.filter((node) => !isOutsideSpare(node));
  const replicas = replicasBySource(status.nodes);
  const isRow = nodes.length * (card.least + card.gap) - card.gap <= width;
  const size = isRow
    ? (width - (nodes.length - 1) * card.gap) / Math.max(1, nodes.length)
    : Math.min(width, card.most);
  const spots = nodes.map((node, index): Spot => {
    const at = isRow
      ? { x: index * (size + card.gap), y: 0 }
      : { x: 0, y: index * (card.height + between) };
    return { node, ...at, isLinked: index > 0 && isMember(node) && isMember(nodes[index - 1]) };
  });
  const height = isRow ? card.height : nodes.length * (card.height + between) - between;
  return (
    <div ref={ref} class="chain">
      {width > 0 && (
        <svg width={width} height={height + 2} role="img" aria-label={inWords(nodes)}>
          {spots.map(({ node, x, y, isLinked }) => (
            <g key={node.id} transform={`translate(${x} ${y + 1})`}>
              {isLinked && <Link isRow={isRow} isBusy={isBusy} />}
              <NodeCard node={node} width={size} />
            </g>
          ))}
        </svg>
      )}
      <div class={isRow ? 'feeds row' : 'feeds'} style={{ columnGap: `${card.gap}px` }}>
        {nodes.map(({ id }, index) => (
          <div key={id}>
            {nodes.findIndex((node) => node.id === id) === index && (
              <Replicas source={id} replicas={replicas.get(id)} />
            )}
          </div>
        ))}
      </div>
      <Replicas source="" replicas={replicas.get('')} />
      <Coordinators status={status} />
    </div>
  );
}

function isMember(node: NodeRow | undefined): boolean {
  return node !== undefined && node.role !== '';
}

/** Drawn from the node before to this one. */
function Link({ isRow, isBusy }: { readonly isRow: boolean; readonly isBusy: boolean }) {
  const line = isRow
    ? `M${-card.gap + 6} ${card.height / 2}H-9`
    : `M${card.height / 2} ${-between + 4}V-7`;
  const tip = isRow
    ? `M-13 ${card.height / 2 - 5}l6 5l-6 5`
    : `M${card.height / 2 - 5} -11l5 6l5 -6`;
  return (
    <g class={isBusy ? 'link busy' : 'link'}>
      <path d={line} />
      <path class="tip" d={tip} />
    </g>
  );
}

function NodeCard({ node, width }: { readonly node: NodeRow; readonly width: number }) {
  const phase = phaseOf(node);
  const ofPhase: readonly (readonly [string, string])[] =
    phase === 'out'
      ? [
          ['Not in the chain', ''],
          ['Since', node.since === '' ? '–' : clockText(Date.parse(node.since))],
          [node.note, ''],
        ]
      : [
          ['Revision', node.revision === null ? '–' : numberText(node.revision)],
          ['Lag', node.lag === null ? '–' : numberText(node.lag)],
          ['Read lease', phase === 'silent' ? '–' : leaseText(node)],
        ];
  const facts = [[kindText(node), node.zone && `zone ${node.zone}`], ...ofPhase];
  return (
    <g class={`node ${phase}`}>
      <rect width={width} height={card.height} rx="10" />
      <text class="name" x="16" y="29">
        {node.id}
      </text>
      <text class="role" x={width - 16} y="29">
        {roleText(node)}
      </text>
      {facts.map(([name, value], index) => (
        <g key={name} transform={`translate(0 ${56 + index * 21})`}>
          <text class="label" x="16">
            {name}
          </text>
          <text class="value" x={width - 16}>
            {value}
          </text>
        </g>
      ))}
    </g>
  );
}

function Replicas({
  source,
  replicas,
}: {
  readonly source: string;
  readonly replicas: readonly NodeRow[] | undefined;
}) {
  if (replicas === undefined) return null;
  return (
    <div class="replicas">
      <h2>{source === '' ? 'Replicas without a feed' : `Replicas of ${source}`}</h2>
      <ul>
        {replicas.map((node) => (
          <li key={node.id} class={node.replica?.current ? '' : node.role === '' ? 'out' : 'joins'}>
            <a href={linkTo('servers', { id: node.id })}>{node.id}</a>{' '}
            <small>{replicaText(node, source)}</small>
          </li>
        ))}
      </ul>
    </div>
  );
}

function replicaText(node: NodeRow, source: string): string {
  const facts = [
    node.kind !== 'replica' && kindText(node).toLowerCase(),
    node.zone && `zone ${node.zone}`,
  ];
  return [feedText(node, source), ...facts].filter(Boolean).join(', ');
}

function feedText({ role, drained, replica, lag }: NodeRow, source: string): string {
  if (role === '') return drained ? 'drained' : 'down';
  const via = replica?.source && replica.source !== source ? `, via ${replica.source}` : '';
  return `${replica?.current ? `lag ${numberText(lag ?? 0)}` : 'not current'}${via}`;
}

function leaseText({ readLeaseMs }: NodeRow): string {
  if (readLeaseMs === null) return '–';
  // A node that is alone needs no promise of others.
  if (readLeaseMs >= 1e9) return 'alone';
  return readLeaseMs === 0 ? 'none' : `${readLeaseMs} ms`;
}

function roleText(node: NodeRow): string {
  const phase = phaseOf(node);
  if (phase === 'silent') return `silent ${secondsOf(node.silentMs ?? 0)}`;
  if (phase === 'unknown') return 'not heard';
  if (phase === 'serves') return node.role === 'only' ? 'head and tail' : node.role;
  if (node.drained) return 'drained';
  return phase === 'joins' ? 'catches up' : node.state.toLowerCase();
}

function inWords(nodes: readonly NodeRow[]): string {
  const each = nodes.map(
    (node) => `${node.id}, ${roleText(node)}, revision ${node.revision ?? 'unknown'}`,
  );
  return `The chain: ${each.join('; ')}`;
}

function Coordinators({ status: { coordinators, servers } }: { readonly status: StatusReport }) {
  const witness = servers.find(({ role }) => role === 'witness');
  return (
    <div class="coordinators">
      <h2>Coordinators</h2>
      <ul>
        {coordinators.map(({ id, answered, role, learner }) => {
          const part = !answered ? 'silent' : learner ? 'learner' : role;
          return (
            <li key={id} class={part}>
              <span>{id}</span>{' '}
              <small>
                {part}
                {id === witness?.coordinator &&
                  `, witness${witness.zone && ` in zone ${witness.zone}`}`}
              </small>
            </li>
          );
        })}
      </ul>
    </div>
  );
}
