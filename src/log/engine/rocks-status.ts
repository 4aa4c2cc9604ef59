import { KeychainError } from '../../base/errors.js';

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

/** The disk, or its file system, refuses to write although it has room. */
const failing = /Input\/output error|I\/O error|Read-only file system|Structure needs cleaning/i;

/** Opening a store writes, too. */
const ofWrite =
  /While (appending|f(data)?sync|fallocate|open a file for appending)|Read-only|, (write|fsync)$/i;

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

/** Node has no words for these errors of Linux: EBADMSG, EUCLEAN and EDQUOT. The patterns above look for those of libc. */
const reasons = new Map([
  [-74, 'Bad message'],
  [-117, 'Structure needs cleaning'],
  [-122, 'Disk quota exceeded'],
]);

/** Words an error of Node as the engine would. */
export function statusOf({ message, errno = 0 }: NodeJS.ErrnoException): Error {
  return new Error(`IO error: ${message} ${reasons.get(errno) ?? ''}`.trim());
}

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

/** The error of a write: DISK_FULL if there is no room, CORRUPT if LevelDB's compaction has met damage, or a failing disk. */
export function writeError(dir: string, error: Error): Error {
  const { message } = error;
  if (noRoom.test(message)) return fullError(dir, error);
  if (failing.test(message)) return failingError(dir, error);
  return message.startsWith('Corruption:') ? damageError(dir, error) : error;
}

export function fullError(dir: string, error: Error): KeychainError {
  const message = `the disk of ${dir} is full: make room, then start this process again. ${error.message.trim()}`;
  return new KeychainError('DISK_FULL', message, { dir }, error);
}

export function failingError(dir: string, error: Error): KeychainError {
  const message = `the disk of ${dir} fails: read the kernel's log, repair or replace the disk, then start this process again. ${withWay(error.message, '')}`;
  return new KeychainError('INTERNAL', message, { dir }, error);
}

export function damageError(dir: string, error: Error): KeychainError {
  const what = error.message.replace(/^Corruption: /, '').trim();
  return new KeychainError('CORRUPT', `the store in ${dir} is damaged: ${what}`, { dir }, error);
}

export function isInUse({ message }: Error): boolean {
  return inUse.test(message);
}

/** The error of an open: BAD_REQUEST if another process has the folder, DISK_FULL if there is no room, else as for a read. */
export function openError(dir: string, error: Error): KeychainError {
  const { message } = error;
  if (isInUse(error)) {
    return new KeychainError(
      'BAD_REQUEST',
      `the data directory ${dir} is in use by another process: end it, or use another --data-dir`,
      { dir },
      error,
    );
  }
  if (!isLoss(message) && noRoom.test(message)) return fullError(dir, error);
  if (failing.test(message) && ofWrite.test(message)) return failingError(dir, error);
  if (isLoss(message)) return damageError(dir, error);
  const what = `the store in ${dir} can't be opened now: ${withWay(message)}`;
  return new KeychainError('INTERNAL', what, { dir }, error);
}

function withWay(message: string, otherwise = 'Look at the disk'): string {
  const way = ways.find(([why]) => why.test(message))?.[1] ?? otherwise;
  return way === '' ? message.trim() : `${message.trim()}. ${way}`;
}
