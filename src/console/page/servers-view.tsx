import type { NodeRow, ServerRow, StatusReport } from '../../api/status/report.js';
import { kindText } from '../model/replicas.js';
import { phaseOf } from '../model/time-line.js';
import { status } from './live.js';
import { bytesText, durationText, numberText, roughText } from './numbers.js';
import { Panel } from './panel.js';
import { Facts, Table } from './parts.js';
import { linkTo, place } from './place.js';
import { Problems } from './problems.js';
import { useServers } from './server-links.js';

/** The facts in the table. A fact that no server has gets no column. */
const columns = [
  'State',
  'Kind',
  'Chain role',
  'Coordinator',
  'Client address',
  'Zone',
  'Version',
  'Uptime',
  'Store on disk',
  'Disk free',
  'Memory',
  'Sync (p50)',
] as const;

/** All servers, and the details of the one that the address names. Where the roles are separate processes, it shows the nodes. */
export function ServersView() {
  return <Panel of={status.value}>{(answer) => <Servers status={answer} />}</Panel>;
}

function Servers({ status }: { readonly status: StatusReport }) {
  const servers = useServers();
  const { id } = place.value.fields;
  const rows = status.nodes
    .toSorted((a, b) => a.id.localeCompare(b.id, 'en', { numeric: true }))
    .map((node) => {
      const urls = servers.find((each) => each.id === node.id)?.clientUrls ?? [];
      const facts: ServerFacts = factsOf(node, status, urls);
      return { id: node.id, key: `${node.id} ${node.incarnation}`, phase: phaseOf(node), facts };
    })
    .concat(
      status.servers
        .filter(({ role }) => role === 'witness')
        .map((witness) => ({
          ...{ id: witness.id, key: witness.id, facts: witnessFacts(witness, status) },
          phase: witness.state === 'voting' ? 'serves' : 'silent',
        })),
    );
  const shown = columns.filter((name) => rows.some(({ facts }) => facts[name] !== undefined));
  const chosen = rows.find((row) => row.id === id);
  return (
    <>
      {id !== undefined && (
        <section class="panel stack" aria-label={id}>
          <h2>{id}</h2>
          {chosen ? <Facts of={chosen.facts} /> : <p>The cluster has no such member.</p>}
        </section>
      )}
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the table scrolls, also by the keyboard */}
      <section class="servers" aria-label="Servers" tabIndex={0}>
        <Table columns={['Server', ...shown]}>
          {rows.map(({ id, key, phase, facts }) => (
            <tr key={key} class={phase}>
              <td>
                <a href={linkTo('servers', { id })} onClick={() => scrollTo(0, 0)}>
                  {id}
                </a>
              </td>
              {shown.map((name) => (
                <td key={name}>{facts[name] ?? '–'}</td>
              ))}
            </tr>
          ))}
        </Table>
      </section>
      <Problems problems={status.problems} />
    </>
  );
}

const goneMs = 2_000;

type ServerFacts = Readonly<Record<string, string | undefined>>;

function witnessFacts(witness: ServerRow, { coordinators }: StatusReport): ServerFacts {
  const coordinator = coordinators.find(({ id }) => id === witness.coordinator);
  return {
    State: witness.state,
    Kind: 'Witness',
    Zone: witness.zone || undefined,
    Coordinator: coordinator && (coordinator.answered ? coordinator.role : 'no answer'),
    'Peer address': witness.address,
    Version: witness.version || undefined,
  };
}

function factsOf(node: NodeRow, status: StatusReport, clientUrls: readonly string[]) {
  const { id, since, revision, lag, uptimeMs, residentBytes, syncMs } = node;
  const { diskFreeBytes: free, diskTotalBytes: total } = node;
  // The status keeps the last figures of a process that is gone.
  const isHeard = (node.silentMs ?? Number.POSITIVE_INFINITY) < goneMs;
  const server = status.servers.find((each) => each.id === id);
  const coordinator = status.coordinators.find((each) => each.id === server?.coordinator);
  return {
    State: server?.state ?? node.state.toLowerCase(),
    'In this state for':
      since === '' ? undefined : durationText(Math.max(0, Date.now() - Date.parse(since))),
    Kind: kindText(node),
    // A stored view may be old, and lacks the former process of a server that has restarted.
    'Chain role': (phaseOf(node) !== 'unknown' && node.role) || undefined,
    'Fed by': node.replica?.source || undefined,
    Zone: node.zone || undefined,
    Coordinator: coordinator && (coordinator.answered ? coordinator.role : 'no answer'),
    'Client address': clientUrls.join(' ') || undefined,
    'Peer address': node.address,
    Version: node.version || undefined,
    Uptime: uptimeMs === null || !isHeard ? undefined : durationText(uptimeMs),
    'Store on disk': typeof node.storeBytes === 'number' ? bytesText(node.storeBytes) : undefined,
    'Disk free': free === null ? undefined : bytesText(free),
    'Disk size': total === null ? undefined : bytesText(total),
    Memory: residentBytes === null || !isHeard ? undefined : bytesText(residentBytes),
    'Sync (p50)': syncMs === null ? undefined : `${roughText(syncMs)} ms`,
    Revision: revision === null ? undefined : numberText(revision),
    Lag: lag === null ? undefined : numberText(lag),
    'Store checked':
      node.checkedAt === null
        ? undefined
        : `${durationText(Math.max(0, Date.now() - Date.parse(node.checkedAt)))} ago`,
  };
}
