/* Questions and changes that work for KeychainDB and for etcd alike. Only `call` speaks TLS. */
import { readFileSync } from 'node:fs';
import { type IncomingMessage, request } from 'node:http';
import { request as requestWithTls } from 'node:https';
import { text } from 'node:stream/consumers';
import type { ClientTls } from '../../../src/client/client.js';
import { until } from '../base/until.js';
import { type Lab, type LabProcess, servingIds } from './cluster.js';

interface EtcdStatus {
  readonly leader: string;
  readonly header: { readonly member_id: string };
}

/** One call of etcd's JSON gateway, which both products have. Rejects with the text of a refusal. */
export async function call<Answer>(
  { http }: LabProcess,
  path: string,
  body: object,
  timeoutMs = 10_000,
  { tls, token }: { readonly tls?: ClientTls | undefined; readonly token?: string } = {},
): Promise<Answer> {
  // `fetch` would take more CPU than the server does.
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const headers = { 'content-type': 'application/json', ...(token && { authorization: token }) };
    const options = { method: 'POST', headers, signal: AbortSignal.timeout(timeoutMs) };
    const [ca, cert, key] = [tls?.ca, tls?.cert, tls?.key].map(
      (file) => file && readFileSync(file),
    );
    const sent = tls
      ? requestWithTls(`https://${http}/v3/${path}`, { ...options, ca, cert, key }, resolve)
      : request(`http://${http}/v3/${path}`, options, resolve);
    sent.on('error', reject).end(JSON.stringify(body));
  });
  const answer = await text(response);
  if (response.statusCode !== 200) throw new Error(answer);
  return JSON.parse(answer) as Answer;
}

/** Rejects unless a strong read at this server finds the value. */
export async function mustHold(server: LabProcess, key: string, value: Buffer): Promise<void> {
  type Range = { readonly kvs?: readonly { readonly value: string }[] };
  const { kvs } = await call<Range>(server, 'kv/range', { key: btoa(key) });
  if (kvs?.[0]?.value !== value.toString('base64')) {
    throw new Error(`${server.id} does not have the value that was written to ${key}`);
  }
}

/** The serving members. The first one orders the writes: our head, or etcd's leader. */
export async function membersOf(lab: Lab): Promise<readonly LabProcess[]> {
  if (lab.product === 'keychaindb') {
    return servingIds(await lab.until('a view', () => true)).map((id) => lab.named(id));
  }
  const ordered: LabProcess[] = [];
  for (const server of lab.processes) {
    const { leader, header } = await call<EtcdStatus>(server, 'maintenance/status', {});
    if (leader === header.member_id) ordered.unshift(server);
    else ordered.push(server);
  }
  return ordered;
}

/** Kills a member and deletes its data. At its next start it joins as a new member. */
export async function replaceMember(lab: Lab, server: LabProcess): Promise<void> {
  if (lab.product === 'etcd') await replaceInEtcd(lab, server);
  await lab.wipe(server.id);
}

async function replaceInEtcd(lab: Lab, server: LabProcess): Promise<void> {
  const others = lab.processes.filter((each) => each !== server);
  const { header } = await call<EtcdStatus>(server, 'maintenance/status', {});
  const changes = {
    remove: { ID: header.member_id },
    add: { peerURLs: [lab.urlOf(lab.peer(server.id))] },
  };
  // etcd refuses changes until its members have been connected for 5 s.
  for (const [change, body] of Object.entries(changes)) {
    await until(`etcd accepts member ${change}`, () =>
      call(others[0] as LabProcess, `cluster/member/${change}`, body),
    );
  }
  // A new member exits if it asks a peer that has not applied its addition yet.
  for (const other of others) await call(other, 'kv/range', { key: btoa('key') });
  server.flags = ['--initial-cluster-state=existing'];
}
