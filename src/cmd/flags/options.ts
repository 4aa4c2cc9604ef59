import { totalmem } from 'node:os';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { endpointOf, isWildcard } from '../../base/address.js';
import { KeychainError } from '../../base/errors.js';
import { keyBytesMaxDefault, valueBytesMaxDefault } from '../../base/limits.js';
import { slowMemberMsDefault, type Timing, timingDefault } from '../../base/timing.js';
import { durationIn, switchIn } from '../../base/typed-values.js';
import { type ComparePace, comparePaceDefault } from '../../chain/protocol/comparison.js';
import { logBoundsDefault } from '../../chain/protocol/limits.js';
import type { CompactionOptions } from '../../chain/store/compaction.js';
import { compactionShareDefault, indexBytesOfVersion } from '../../chain/store/limits.js';
import { wrongId } from '../../coordinator/registry/member-name.js';
import { integerOf } from '../../data/branch.js';
import type { OperationLimits } from '../../data/limits.js';
import { txnOperationsMax, txnPartsMax } from '../../data/txn-check.js';

/** An option with its environment variable: KEYCHAINDB_<FLAG>. */
export function flag(flags: string, description: string): Option {
  const option = new Option(flags, description);
  return option.env(`KEYCHAINDB_${option.name().toUpperCase().replaceAll('-', '_')}`);
}

/**
 * An option without a variable. All commands share one variable for each name, so a flag needs this if it selects or changes
 * the data of one command and its name means something else elsewhere: KEYCHAINDB_ID names a server, not a lease.
 */
export function explicitFlag(flags: string, description: string): Option {
  return new Option(flags, description);
}

/** The value of a switch in a variable, in the configuration file, or after `=`. */
export function switchValue(text: string): boolean {
  const isOn = switchIn(text);
  if (isOn !== undefined) return isOn;
  throw new InvalidArgumentError('true, false, 1, 0, yes or no is wanted.');
}

/** NaN if the text is no number. `Number` alone reads an empty text as 0. */
function numberOf(text: string): number {
  return text.trim() === '' ? Number.NaN : Number(text);
}

export function wholeNumber(least: number, most: number): (text: string) => number {
  return (text) => {
    const value = numberOf(text);
    if (!Number.isInteger(value) || value < least || value > most) {
      throw new InvalidArgumentError(`a whole number from ${least} to ${most} is wanted.`);
    }
    return value;
  };
}

/** Reads a number of bytes, "64MB" (powers of 1000), or "64MiB" and Kubernetes' "64Mi" (powers of 1024). */
export function size(least: number, most: number): (text: string) => number {
  return (text) => {
    const bytes = bytesOf(text);
    if (Number.isInteger(bytes) && bytes >= least && bytes <= most) return bytes;
    throw new InvalidArgumentError(
      `${least} to ${most} bytes are wanted, as a number or with a unit: 64KiB, 64MB, 1GiB.`,
    );
  };
}

function bytesOf(text: string): number {
  const match = /^(\d+(?:\.\d+)?) ?(?:b|([kmgt])(i?b?))$/i.exec(text.trim());
  if (match === null) return numberOf(text);
  const [, count, prefix, rest = ''] = match;
  if (prefix === undefined) return Number(count);
  const letter = prefix.toUpperCase();
  // "64M" is a power of 1000 in Kubernetes, and of 1024 in Docker.
  if (rest === '') throw new InvalidArgumentError(`${count}${letter}B or ${count}${letter}iB?`);
  const base = /i/i.test(rest) ? 1_024 : 1_000;
  return Math.round(Number(count) * base ** ('KMGT'.indexOf(letter) + 1));
}

/** The items of a list with commas, without the spaces around them. */
export function list(text: string): readonly string[] {
  return text
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
}

export function integer(text: string): bigint {
  const value = integerOf(text);
  if (value === undefined) throw new InvalidArgumentError('an integer of 64 bits is wanted.');
  return value;
}

export function part(least: number, most: number): (text: string) => number {
  return (text) => {
    const value = numberOf(text);
    if (value >= least && value <= most) return value;
    throw new InvalidArgumentError(`${least} to ${most} is wanted.`);
  };
}

/** Reads the id of a coordinator, node or proxy. */
export function processId(text: string): string {
  const wrong = wrongId(text);
  if (wrong !== '') throw new InvalidArgumentError(`wanted: ${wrong}.`);
  return text;
}

/** Among the flags of every command that takes addresses (flag-input.ts). */
export interface HttpsFlags {
  /** The flags, such as "--endpoints", that got an address with https://. That asks for TLS. */
  readonly https?: readonly string[];
}

/** Reads HOST:PORT, also as a URL. Returns HOST:PORT. */
export function hostPort(text: string): string {
  const { address } = endpointOf(text);
  const port = /^[^\s/@,]+:(\d{1,5})$/.exec(address)?.[1];
  if (port !== undefined && Number(port) <= 65_535) return address;
  throw new InvalidArgumentError('HOST:PORT is wanted, or http://HOST:PORT or https://HOST:PORT.');
}

/** Reads URLs that clients can dial. */
export function clientUrls(text: string): readonly string[] {
  const urls = list(text).map((url) => {
    const scheme = /^https?:\/\//i.exec(url)?.[0].toLowerCase();
    return scheme === undefined || isWildcard(hostPort(url)) ? '' : scheme + hostPort(url);
  });
  if (urls.length > 0 && !urls.includes('')) return urls;
  throw new InvalidArgumentError(
    'http://HOST:PORT or https://HOST:PORT is wanted, with a host that clients can dial.',
  );
}

/**
 * The address that others dial: as advertised, otherwise the one that this process listens on. Throws KeychainError
 * BAD_REQUEST if nobody can dial it.
 */
export function dialableAddress(flags: {
  readonly listen: string;
  readonly advertise?: string | undefined;
}): string {
  const { listen, advertise } = flags;
  const address = advertise ?? listen;
  if (!isWildcard(address)) return address;
  const message =
    advertise === undefined
      ? `--listen ${listen} needs --advertise HOST:PORT, the address that others dial`
      : `${advertise} is no address that others can dial: name another one in its place`;
  throw new KeychainError('BAD_REQUEST', message, { flag: '--advertise' });
}

export function hostPorts(text: string): readonly string[] {
  return addressList(text).map(hostPort);
}

/** ID=HOST:PORT,… */
export function initialCluster(text: string): ReadonlyMap<string, string> {
  const members = new Map<string, string>();
  for (const item of addressList(text)) {
    const mark = item.indexOf('=');
    const id = item.slice(0, mark).trim();
    if (mark < 1) throw new InvalidArgumentError('ID=HOST:PORT,… is wanted.');
    if (members.has(id)) throw new InvalidArgumentError(`${id} is named twice.`);
    members.set(processId(id), hostPort(item.slice(mark + 1)));
  }
  return members;
}

function addressList(text: string): readonly string[] {
  if (/http:\/\//i.test(text) && /https:\/\//i.test(text)) {
    throw new InvalidArgumentError('http:// and https:// cannot be mixed.');
  }
  const items = list(text);
  if (items.length === 0) throw new InvalidArgumentError('HOST:PORT is wanted.');
  return items;
}

/**
 * Reads "500ms", "1m30s", "1h", "7d", or a bare number of milliseconds. Returns milliseconds, from 1 to `most`.
 * @param mostText `most` in the error
 * @param bareLeast a smaller bare number is refused, because the user probably means another unit
 */
export function durationTo(
  most: number,
  mostText: string,
  bareLeast = 0,
): (text: string) => number {
  return (text) => {
    const milliseconds = millisecondsOf(text);
    if (isBareNumber(text) && milliseconds > 0 && milliseconds < bareLeast) throw missingUnit(text);
    if (milliseconds >= 1 && milliseconds <= most) return milliseconds;
    throw new InvalidArgumentError(`1ms to ${mostText} is wanted.`);
  };
}

export const duration = durationTo(60_000, '60s');

export function isBareNumber(text: string): boolean {
  return /^\d+(\.\d+)?$/.test(text.trim());
}

export function missingUnit(text: string): InvalidArgumentError {
  const count = text.trim();
  return new InvalidArgumentError(`${count}ms or ${count}s? Add a unit: ms, s, m, h or d.`);
}

/** A duration, or a bare number of milliseconds. It has no limits, and takes 0. */
export function millisecondsOf(text: string): number {
  const milliseconds = isBareNumber(text) ? Number(text) : durationIn(text);
  if (milliseconds !== undefined) return milliseconds;
  throw new InvalidArgumentError('a duration is wanted, such as 500ms, 2s, 1m30s, 1h or 7d.');
}

/** For flags that end in -ms: their name has the unit, so every bare number is taken. */
export function wholeMilliseconds(least: number, most: number): (text: string) => number {
  const inRange = wholeNumber(least, most);
  return (text) => inRange(Number.isNaN(Number(text)) ? `${millisecondsOf(text)}` : text);
}

export interface TimingFlags {
  readonly heartbeatMs: number;
  readonly detectionMs: number;
  readonly readLeaseMs: number;
  /** The deprecated name of `readLeaseMs`. */
  readonly leaseMs?: number;
  readonly drift: number;
  readonly electionMs: number;
  readonly slowMemberMs?: number;
}

/** For a demo: its processes share one machine with many others, so pauses are longer, and nobody waits for the last tenth of a second. */
export const demoTiming: Timing = {
  ...timingDefault,
  detectionMs: 3_000,
  readLeaseMs: 500,
  electionMs: 1_000,
};

/** The same on every process of a cluster. */
export function addTimingFlags(command: Command, defaults = timingDefault): Command {
  const ms = wholeMilliseconds(5, 60_000);
  return command
    .addOption(
      flag('--heartbeat-ms <ms>', 'interval of heartbeats and promise renewals')
        .argParser(ms)
        .default(defaults.heartbeatMs),
    )
    .addOption(
      flag('--detection-ms <ms>', 'a member that is silent for this long is evicted')
        .argParser(ms)
        .default(defaults.detectionMs),
    )
    .addOption(
      flag('--read-lease-ms <ms>', 'duration of a read lease')
        .argParser(ms)
        .default(defaults.readLeaseMs),
    )
    .addOption(flag('--lease-ms <ms>', 'former name of --read-lease-ms').argParser(ms).hideHelp())
    .addOption(
      flag('--drift <part>', 'bound on the drift between two clocks')
        .argParser(part(0, 0.2))
        .default(defaults.drift),
    )
    .addOption(
      flag('--election-ms <ms>', 'minimum election timeout')
        .argParser(ms)
        .default(defaults.electionMs),
    )
    .addOption(
      flag(
        '--slow-member-ms <ms>',
        'least delay for which a member that is five times slower than the others is evicted; 0: it is only named',
      )
        .argParser(wholeMilliseconds(0, 60_000))
        .default(slowMemberMsDefault),
    );
}

export function timingOf(flags: TimingFlags): Timing {
  const { heartbeatMs, detectionMs, drift, electionMs, slowMemberMs = slowMemberMsDefault } = flags;
  const { leaseMs: readLeaseMs = flags.readLeaseMs } = flags;
  return { heartbeatMs, detectionMs, readLeaseMs, drift, electionMs, slowMemberMs };
}

export interface CompareFlags {
  readonly compareInterval: number;
  readonly compareShare: number;
}

/** Only for nodes. */
export function addCompareFlags(command: Command): Command {
  return command
    .addOption(
      flag(
        '--compare-interval <time>',
        'interval between two comparisons with the predecessor’s data',
      )
        .argParser(durationTo(86_400_000, '24h'))
        .default(comparePaceDefault.intervalMs),
    )
    .addOption(
      flag('--compare-share <part>', 'share of the time spent on comparing data; 0: never')
        .argParser(part(0, 1))
        .default(comparePaceDefault.share),
    );
}

export function comparePaceOf({ compareInterval, compareShare }: CompareFlags): ComparePace {
  return { ...comparePaceDefault, intervalMs: compareInterval, share: compareShare };
}

/** Several processes may serve the clients of one server or proxy. */
export function addWorkersFlag(command: Command): Command {
  return command.addOption(
    flag(
      '--workers <count>',
      'processes that serve the clients, so that more cores are used',
    ).argParser(wholeNumber(1, 64)),
  );
}

/** Every view carries the zone of each member. */
const zoneLengthMax = 63;

function zoneName(text: string): string {
  if (text.length <= zoneLengthMax && /^[!-~]+$/.test(text)) return text;
  throw new InvalidArgumentError(
    `1 to ${zoneLengthMax} printable ASCII characters without spaces are wanted.`,
  );
}

/** For processes with a node. */
export function addSpareFlags(command: Command): Command {
  return command
    .addOption(
      flag(
        '--spare',
        'with --join: be a read replica, which enters the chain while that is shorter than `chain length`',
      ).default(false),
    )
    .addOption(
      flag(
        '--zone <name>',
        'failure domain; a spare from a zone that the chain lacks enters it first',
      ).argParser(zoneName),
    );
}

/** For addresses of clients over HTTP. */
export function addPageFlags(command: Command): Command {
  return command
    .addOption(
      flag('--cors <origin,…>', 'origins of web pages that may use the API; *: all').argParser(
        list,
      ),
    )
    .addOption(
      flag(
        '--host-whitelist <name,…>',
        'further host names that browsers may use without TLS',
      ).argParser(list),
    );
}

export interface LimitFlags {
  readonly keyBytesMax: number;
  readonly valueBytesMax: number;
  readonly maxTxnOps?: number;
}

export interface CacheFlags {
  readonly objectCacheBytes: number;
}

/** The value cache may take this many bytes, and so may the history in the index. */
function quarterOfMemory(): number {
  // Without a limit of its container, the process reports 0 or a huge number.
  const memory = Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
  return Math.floor(memory / 4);
}

export function addCacheFlags(command: Command): Command {
  return command.addOption(
    flag(
      '--object-cache-bytes <bytes>',
      'limit of the value cache, which grows with the live data; 0: no cache',
    )
      .argParser(size(0, 16 * 2 ** 30))
      .default(Math.min(quarterOfMemory(), 2 * 2 ** 30), 'a quarter of the memory, at most 2GiB'),
  );
}

export interface TokenFlags {
  /** Milliseconds. */
  readonly authTokenTtl?: number;
}

const tokenTtl = durationTo(365 * 86_400_000, '365d');

export function addTokenFlags(command: Command): Command {
  return command.addOption(
    flag(
      '--auth-token-ttl <duration>',
      'how long a token may lie unused; a bare number is seconds, as in etcd (default: 1h)',
    ).argParser((text) => tokenTtl(isBareNumber(text) ? `${text}s` : text)),
  );
}

export function addWatchFlags(command: Command): Command {
  return command.addOption(
    flag(
      '--watch-progress-notify-interval <duration>',
      'how often a quiet etcd watch with progress_notify gets a progress notification (default: 5s)',
    ).argParser(durationTo(86_400_000, '24h', 100)),
  );
}

/** The same on every node and proxy of a cluster. */
export function addLimitFlags(command: Command): Command {
  return command
    .addOption(
      flag('--key-bytes-max <bytes>', 'longest key')
        .argParser(size(1, 64 << 10))
        .default(keyBytesMaxDefault),
    )
    .addOption(
      flag('--value-bytes-max <bytes>', 'largest value')
        .argParser(size(1, 4 << 20))
        .default(valueBytesMaxDefault),
    )
    .addOption(
      flag(
        '--max-txn-ops <count>',
        `comparisons of a transaction, and operations in each branch (default: ${txnOperationsMax})`,
      ).argParser(wholeNumber(1, txnPartsMax)),
    );
}

export interface CompactionFlags {
  readonly logBytesMax: number;
  readonly logEntriesMax?: number;
  readonly compactionShare: number;
  readonly historyAge?: number;
  readonly quotaBytes?: number;
  readonly quotaBackendBytes?: number;
}

/** How far a node's log may grow. */
export function addCompactionFlags(command: Command): Command {
  return command
    .addOption(
      flag(
        '--log-bytes-max <bytes>',
        'of the log, above which the older half of history is compacted',
      )
        .argParser(size(1 << 20, Number.MAX_SAFE_INTEGER))
        .default(logBoundsDefault.bytesMax, '4GiB'),
    )
    .addOption(
      flag('--log-entries-max <count>', 'the same for its entries')
        .argParser(wholeNumber(2, Number.MAX_SAFE_INTEGER))
        .default(logBoundsDefault.entriesMax),
    )
    .addOption(
      flag(
        '--history-age <duration>',
        'compact revisions older than this; by default they stay until the log is full',
      ).argParser(durationTo(365 * 86_400_000, '365d', 1_000)),
    )
    .addOption(
      flag(
        '--compaction-share <part>',
        'share of the time spent on checkpoints, deletion and members that catch up',
      )
        .argParser(part(0.01, 1))
        .default(compactionShareDefault),
    )
    .addOption(
      flag(
        '--quota-bytes <bytes>',
        'of the data and its history, above which writes that add to it are refused; 0 or absent: no quota',
      ).argParser(size(0, Number.MAX_SAFE_INTEGER)),
    )
    .addOption(
      flag('--quota-backend-bytes <bytes>', "etcd's name of --quota-bytes")
        .argParser(size(0, Number.MAX_SAFE_INTEGER))
        .conflicts('quotaBytes'),
    );
}

export function compactionOf(flags: CompactionFlags): Pick<CompactionOptions, 'bounds' | 'share'> {
  const { logBytesMax, logEntriesMax = logBoundsDefault.entriesMax, compactionShare } = flags;
  const { historyAge: historyAgeMs, quotaBytes = flags.quotaBackendBytes ?? 0 } = flags;
  return {
    bounds: {
      bytesMax: logBytesMax,
      entriesMax: logEntriesMax,
      versionsMax: Math.floor(quarterOfMemory() / indexBytesOfVersion),
      ...(historyAgeMs !== undefined && { historyAgeMs }),
      ...(quotaBytes > 0 && { quotaBytes }),
    },
    share: compactionShare,
  };
}

export function limitsOf({ keyBytesMax, valueBytesMax, maxTxnOps }: LimitFlags): OperationLimits {
  return { keyBytesMax, valueBytesMax, txnOperationsMax: maxTxnOps };
}
