import type {
  HistoryRequest,
  HistoryResponse,
  KeyVersion as ShownVersion,
} from '../../gen/keychaindb/v1/kv.js';
import { toKey } from '../auth/need.js';
import { pageBytesMax, validateMember } from './limits.js';
import type { ReadOperation } from './operation.js';
import type { KeyVersion, StateView } from './state-read.js';

/** Versions in one answer, if the request names no limit, and at most. */
const limitDefault = 100;
const limitMax = 1_000;

/** Reads the versions of a key, newest first. */
export const history: ReadOperation<'history'> = {
  verb: 'history',
  isRead: true,
  isLong: true,
  contents: (request) => [request],
  needs: ({ key }) => [toKey('read', key)],
  check: ({ node }) => validateMember(node),
  plan: (request) => ({
    type: 'state',
    revision: 0,
    answer: async (state, served) => {
      const value = await pageOf(request, state);
      return { $case: 'history', value: { ...value, served } };
    },
  }),
  valueBytes: ({ versions }) => versions.reduce((sum, { value }) => sum + value.byteLength, 0),
};

async function pageOf(
  { key, before, limit, withTime, withAuthor }: HistoryRequest,
  state: StateView,
): Promise<Omit<HistoryResponse, 'served'>> {
  const most = Math.min(limit === 0 ? limitDefault : limit, limitMax);
  const through = before === 0 ? state.revision : Math.min(before - 1, state.revision);
  const { revision, historyFrom } = state;
  const options = { limit: most, bytesMax: pageBytesMax };
  const { versions, more } = await state.versions(key, { through, historyFrom }, options);
  const all: ShownVersion[] = [];
  for (const version of versions) {
    const write = { revision: version.revision, index: version.object?.index };
    const origin = withTime || withAuthor ? await state.originOf(write, withAuthor) : undefined;
    all.push({ ...shown(version), ...origin });
  }
  return { versions: all, revision, more, historyFrom };
}

function shown({ revision, object }: KeyVersion): ShownVersion {
  if (object === undefined) {
    return { revision, deleted: true, value: new Uint8Array(0), createRevision: 0, version: 0 };
  }
  const { value, createRevision, version, lease } = object;
  return { revision, deleted: false, value, createRevision, version, lease };
}
