import { toBase64 } from '../../base/bytes.js';
import type { ClusterStatusResponse, Member, View } from '../../gen/keychaindb/v1/coordinator.js';
import type {
  CompactResponse,
  DeleteResponse,
  GetLeaseResponse,
  GetResponse,
  GrantLeaseResponse,
  HistoryResponse,
  KeepLeaseAliveResponse,
  KeyChange,
  KeyVersion,
  LeaseStatus,
  ListLeasesResponse,
  PutResponse,
  RangeEntry,
  RangeResponse,
  Served,
  TxnObject,
} from '../../gen/keychaindb/v1/kv.js';
import { holdsPlace } from '../../model/view.js';
import { stateName } from '../../telemetry/view-spans.js';
import { coordinatorRow } from '../status/report.js';

/**
 * Proto3 JSON of the HTTP gateway (docs/http.md): camelCase, uint64 as strings, bytes as base64, unset fields present. The
 * answers of the data path are joined as text, which saves building an object for each.
 */

export function getJson(response: GetResponse): string {
  return `{${objectFields(response)},"served":${servedJson(response.served)}}`;
}

/** The fields of an object, without braces. */
export function objectFields(object: TxnObject): string {
  const { value, revision, createRevision, version, lease } = object;
  const ofLease = lease === undefined ? '' : `,"lease":"${lease}"`;
  return `"value":"${toBase64(value)}","revision":"${revision}","createRevision":"${createRevision}","version":"${version}"${ofLease}`;
}

export function rangeJson(response: RangeResponse): string {
  const { entries, revision, count, page, revisionAtTime, served } = response;
  const found = revisionAtTime === undefined ? '' : `,"revisionAtTime":"${revisionAtTime}"`;
  const bytes = response.bytes === undefined ? '' : `,"bytes":"${response.bytes}"`;
  const all = entries.map(sizedEntryJson).join();
  return `{"entries":[${all}],"revision":"${revision}","count":"${count}"${bytes},"page":"${toBase64(page)}"${timeField(response)}${found},"served":${servedJson(served)}}`;
}

function sizedEntryJson(entry: RangeEntry): string {
  const json = rangeEntryJson(entry);
  const { valueBytes } = entry;
  return valueBytes === undefined ? json : `${json.slice(0, -1)},"valueBytes":${valueBytes}}`;
}

export function rangeEntryJson(entry: RangeEntry): string {
  return `{"key":"${toBase64(entry.key)}",${objectFields(entry)}}`;
}

export function historyJson(response: HistoryResponse): string {
  const { versions, revision, more, historyFrom, served } = response;
  const all = versions.map(keyVersionJson).join();
  return `{"versions":[${all}],"revision":"${revision}","more":${more},"historyFrom":"${historyFrom}","served":${servedJson(served)}}`;
}

export function keyVersionJson(version: KeyVersion): string {
  return `{"deleted":${version.deleted},${objectFields(version)}${originFields(version)}}`;
}

function originFields(change: Pick<KeyVersion, 'time' | 'author'>): string {
  const { author } = change;
  return timeField(change) + (author === undefined ? '' : `,"author":${JSON.stringify(author)}`);
}

function timeField({ time }: Pick<KeyVersion, 'time'>): string {
  return time === undefined ? '' : `,"time":"${new Date(time).toJSON()}"`;
}

/** @param textOf adds `keyText` to the changes for whose key it has one */
export function changesJson(
  revision: number,
  changes: readonly KeyChange[],
  textOf?: (key: Uint8Array) => string | undefined,
): string {
  const all = changes.map((change) => changeJson(change, textOf?.(change.key)));
  return `{"revision":"${revision}","changes":[${all.join()}]}`;
}

function changeJson(change: KeyChange, keyText: string | undefined): string {
  const { key, deleted, previous } = change;
  const replaced = previous === undefined ? '' : `,"previous":{${objectFields(previous)}}`;
  const text = keyText === undefined ? '' : `,"keyText":${JSON.stringify(keyText)}`;
  return `{"key":"${toBase64(key)}","deleted":${deleted},${objectFields(change)}${replaced}${originFields(change)}${text}}`;
}

export function putJson({ revision, served }: PutResponse): string {
  return `{"revision":"${revision}","served":${servedJson(served)}}`;
}

export function compactJson({ revision, changed, served }: CompactResponse): string {
  return `{"revision":"${revision}","changed":${changed},"served":${servedJson(served)}}`;
}

export function deleteJson({ revision, existed, served }: DeleteResponse): string {
  return `{"revision":"${revision}","existed":${existed},"served":${servedJson(served)}}`;
}

export function leaseJson({ id, ttlSeconds, leftMs, keyCount }: LeaseStatus): string {
  return `{"id":"${id}","ttlSeconds":"${ttlSeconds}","leftMs":"${leftMs}","keyCount":"${keyCount}"}`;
}

export function grantLeaseJson({ id, revision, served }: GrantLeaseResponse): string {
  return `{"id":"${id}","revision":"${revision}","served":${servedJson(served)}}`;
}

export function keepAliveJson({ ttlSeconds, served }: KeepLeaseAliveResponse): string {
  return `{"ttlSeconds":"${ttlSeconds}","served":${servedJson(served)}}`;
}

export function getLeaseJson({ lease, keys, served }: GetLeaseResponse): string {
  const names = keys.map((key) => `"${toBase64(key)}"`).join();
  const of = lease === undefined ? 'null' : leaseJson(lease);
  return `{"lease":${of},"keys":[${names}],"served":${servedJson(served)}}`;
}

export function listLeasesJson({ leases, served }: ListLeasesResponse): string {
  return `{"leases":[${leases.map(leaseJson).join()}],"served":${servedJson(served)}}`;
}

export function servedJson(served: Served | undefined): string {
  if (served === undefined) return 'null';
  const { node, epoch, watermark, askedTail, chainId, revision } = served;
  const state = revision === undefined ? '' : `,"revision":"${revision}"`;
  return `{"node":${JSON.stringify(node)},"epoch":"${epoch}","watermark":"${watermark}","askedTail":${askedTail},"chainId":${chainId}${state}}`;
}

/** Standard or URL-safe base64, padded or not, as proto3 JSON takes it; undefined for anything else. */
export function fromBase64(text: string): Uint8Array | undefined {
  let end = text.length;
  if (end % 4 === 0 && text.endsWith('=')) end -= text.endsWith('==') ? 2 : 1;
  if (end % 4 === 1) return undefined;
  const bytes = Buffer.from(text, 'base64');
  // Node skips characters that aren't base64, or stops at them: then there are too few bytes.
  return bytes.byteLength === Math.floor((end * 3) / 4) ? bytes : undefined;
}

/** `members`: the serving ones, silent or not, head to tail; `others`: all other nodes that were added. */
export function membersJson(view: View): string {
  const members = view.members.filter(holdsPlace);
  const others = [...view.members.filter((member) => !holdsPlace(member)), ...view.others];
  return JSON.stringify({
    configuration: {
      version: String(view.epoch),
      length: view.length,
      members: members.map(memberOf),
      others: others.map(memberOf),
      witness: view.witness && { id: view.witness.id, address: view.witness.address },
    },
  });
}

function memberOf(member: Member): object {
  const { id, address, state, incarnation, drained, spare, note } = member;
  const inState = { id, address, state: stateName(state), incarnation: String(incarnation) };
  return { ...inState, drained, spare, note };
}

export function statusJson({ members, leader, term, coordinators }: ClusterStatusResponse): string {
  return JSON.stringify({
    members,
    leader,
    term: String(term),
    coordinators: coordinators.map(coordinatorRow),
  });
}
