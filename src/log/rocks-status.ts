import { KeychainError } from '../base/errors.js';

/*
 * The binding reports only the text of an error, e.g. `IO error: While pread offset 0 len 53: /d/000012.sst: Input/output error`:
 * RocksDB's status, the action that failed with its file, and the system's reason. LevelDB has the same statuses. glibc, musl and Node
 * have different words for some reasons.
 */

/** A file of the store is gone, or the disk can't read it. */
const lost =
  /No such file or directory|Input\/output error|I\/O error|Structure needs cleaning|Bad message/i;
/** LevelDB reads beyond the end of a table with a damaged index. */
const beyondTable = /\.ldb: Invalid argument/;
/** The binding doesn't check the checksums of tables. A changed byte can give a record a type that no store of ours contains. */
const foreignType = /merge_operator|blob (index|value)/;
const inUse =
  /^IO error: (lock hold by current process|(While lock file:|lock) .*(temporarily|already held))/i;

/** A file system, or its user's quota, is full. */
const noRoom = /no space left|quota exceeded/i;

/** Advice for the operator, by the system's reason. */
const ways: readonly (readonly [why: RegExp, what: string])[] = [
  [
    /Too many open files|No file descriptors/i,
    'Raise the limit of open files (ulimit -n, LimitNOFILE)',
  ],
  [/Cannot allocate memory|Out of memory/, 'Give the process more memory'],
  [/Permission denied|not permitted/i, "Let the process's user read and write the data directory"],
  [noRoom, 'Make room on the disk'],
];

/** No record has this key. */
export function isNotFound(text: string): boolean {
  return text.startsWith('NotFound:');
}

/**
 * Has the store lost or changed data? Other errors may be gone at the next try: a store must not be given up for want of a file
 * handle.
 */
export function isLoss(text: string): boolean {
  if (text.startsWith('IO error:')) return lost.test(text) || beyondTable.test(text);
  if (!text.startsWith('Corruption:')) return foreignType.test(text);
  // Opening a store reports `Corruption:` also for tables that it can't look at for any other reason, each on a line of its own.
  const lines = text.trim().split('\n');
  return lines.some((line) => !line.includes('IO error:') || lost.test(line));
}

/** The error of a get or a scan: CORRUPT if data is lost, else INTERNAL. */
export function readError(error: Error): KeychainError {
  const { message } = error;
  return isLoss(message)
    ? new KeychainError('CORRUPT', `the store can't be read: ${message}`, {}, error)
    : new KeychainError('INTERNAL', `the store can't be read now: ${withWay(message)}`, {}, error);
}

/** The error of a write: DISK_FULL if there is no room, otherwise unchanged. */
export function writeError(dir: string, error: Error): Error {
  return noRoom.test(error.message) ? fullError(dir, error) : error;
}

function fullError(dir: string, error: Error): KeychainError {
  const message = `the disk of ${dir} is full: make room, then start this process again. ${error.message.trim()}`;
  return new KeychainError('DISK_FULL', message, { dir }, error);
}

/** The error of an open: BAD_REQUEST if another process has the folder, DISK_FULL if there is no room, else as for a read. */
export function openError(dir: string, error: Error): KeychainError {
  const { message } = error;
  if (inUse.test(message)) {
    return new KeychainError(
      'BAD_REQUEST',
      `the data directory ${dir} is in use by another process: end it, or use another --data-dir`,
      { dir },
      error,
    );
  }
  if (!isLoss(message) && noRoom.test(message)) return fullError(dir, error);
  const what = `the store in ${dir} can't be opened`;
  return isLoss(message)
    ? new KeychainError('CORRUPT', `${what}: ${message}`, { dir }, error)
    : new KeychainError('INTERNAL', `${what} now: ${withWay(message)}`, { dir }, error);
}

function withWay(message: string): string {
  const way = ways.find(([why]) => why.test(message))?.[1] ?? 'Look at the disk';
  return `${message.trim()}. ${way}`;
}
