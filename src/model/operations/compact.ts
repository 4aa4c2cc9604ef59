import { badRequest, KeychainError } from '../../base/errors.js';
import type { CompactRequest } from '../../gen/keychaindb/v1/kv.js';
import { administer } from '../auth/need.js';
import { refusedRecord } from './lease.js';
import type { WriteOperation } from './operation.js';
import { fingerprintOfRecord, type LogRecord, leapRecord } from './records.js';
import type { Results } from './results.js';

/** A leap never passes the numbers that are exact in every client. */
const leapFromMax = 2 ** 52;

/** Makes history begin at a revision (R20), and may make revisions leap (R27). History never begins earlier again. */
export const compact: WriteOperation<'compact'> = {
  verb: 'compact',
  isRead: false,
  needs: () => administer,
  check: ({ revision, leap }) => {
    if (revision === 0) {
      return badRequest('revision', 'revision: name the one at which history is to begin');
    }
    if (leap !== true || revision <= leapFromMax) return undefined;
    return badRequest('revision', `revision: new revisions can begin above ${leapFromMax} at most`);
  },
  hasResults: true,
  decide: (request, next, { historyFrom = () => 0 }) => {
    const newest = next - 1;
    const record = request.leap === true ? leapRecord(newest) : recordOf(request);
    const isEffective =
      request.leap === true
        ? request.revision > newest
        : request.revision > historyFrom() && request.revision <= newest;
    return {
      record: isEffective ? record : refusedRecord(fingerprintOfRecord(record)),
      results: resultsAt(request, newest),
    };
  },
  resultsOf: (request, { revision }) => resultsAt(request, revision),
  fingerprint: (request) => fingerprintOfRecord(recordOf(request)),
  answer: ({ revision, refused }, served, results) =>
    results instanceof KeychainError
      ? results
      : { $case: 'compact', value: { revision, changed: refused !== true, served } },
};

function resultsAt(request: CompactRequest, newest: number): Results {
  if (request.leap === true || request.revision <= newest) return [];
  const message = `there is no revision ${request.revision} yet: the newest one is ${newest}`;
  return new KeychainError('REVISION_NOT_FOUND', message);
}

function recordOf({ revision, leap }: CompactRequest): LogRecord {
  if (leap === true) return leapRecord(0);
  return { $case: 'compacted', value: { revision } };
}
