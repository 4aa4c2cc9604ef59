import type { NodeRow, StatusReport } from '../../api/status/report.js';
import { report } from './live.js';
import { bytesText, durationText, numberText, roughText } from './numbers.js';
import { Facts } from './parts.js';
import { linkTo, place } from './place.js';
import { Problems } from './problems.js';

/** All servers, or the one that the address names. Where the roles are separate processes, it shows the nodes. */
export function ServersView() {
  const status = report.value;
  if (status === undefined) return null;
  const { id } = place.value.fields;
  const nodes = status.nodes.filter((node) => id === undefined || node.id === id);
  return (
    <>
      <div class="stack">
        {id !== undefined && <a href={linkTo('servers')}>All servers</a>}
        {nodes.length === 0 && <p class="note">The cluster has no such member.</p>}
        {nodes.map((node) => (
          <Server key={`${node.id} ${node.incarnation}`} node={node} status={status} />
        ))}
      </div>
      <Problems
        problems={status.problems.filter((problem) => id === undefined || problem.id === id)}
      />
    </>
  );
}

function Server({ node, status }: { readonly node: NodeRow; readonly status: StatusReport }) {
  const { id, since, revision, lag, uptimeMs, residentBytes, syncMs } = node;
  const { diskFreeBytes: free, diskTotalBytes: total } = node;
  const server = status.servers.find((each) => each.id === id);
  const coordinator = status.coordinators.find((each) => each.id === server?.coordinator);
  return (
    <section class="panel stack" aria-label={id}>
      <h2>
        <a href={linkTo('servers', { id })}>{id}</a>
      </h2>
      <Facts
        of={{
          State: server?.state ?? node.state.toLowerCase(),
          'In this state for':
            since === '' ? undefined : durationText(Math.max(0, Date.now() - Date.parse(since))),
          'Chain role': node.role || undefined,
          'Fed by': node.replica?.source || undefined,
          Zone: node.zone || undefined,
          Coordinator: coordinator && (coordinator.answered ? coordinator.role : 'no answer'),
          'Peer address': node.address,
          Version: node.version || undefined,
          Uptime: uptimeMs === null ? undefined : durationText(uptimeMs),
          Disk:
            free === null || total === null
              ? undefined
              : `${bytesText(free)} free of ${bytesText(total)}`,
          Memory: residentBytes === null ? undefined : bytesText(residentBytes),
          'Sync time (p50)': syncMs === null ? undefined : `${roughText(syncMs)} ms`,
          Revision: revision === null ? undefined : numberText(revision),
          Lag: lag === null ? undefined : numberText(lag),
        }}
      />
    </section>
  );
}
