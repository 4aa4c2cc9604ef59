import { endpointOf, isWildcard, reachableUrl } from '../../base/address.js';
import { txnPartsMax, valueBytesCeiling } from '../../base/limits.js';
import { durationIn, switchIn } from '../../base/typed-values.js';
import { isBareNumber, list } from './parsers.js';

/*
 * What becomes of each flag of etcd at `keychaindb server`. One that means the same as one of ours is translated. One that only tunes
 * etcd is ignored with a warning. One that affects safety or access, and that we cannot honour, is refused.
 */

/** A flag, a variable or a key of the configuration file. */
export interface EtcdSetting {
  /** Of the flag, without dashes and `experimental-` in front. */
  readonly name: string;
  /** As the operator wrote it. */
  readonly source: string;
  readonly value: string;
}

/** The words of our command line that stand for the flag, or a text that says what to do. */
export type Verdict =
  | readonly string[]
  | { readonly changed: string; readonly because: string }
  | { readonly ignored: string }
  | { readonly refused: string };

/** @param all the flags of etcd that were given, by name */
type Rule = (value: string, all: ReadonlyMap<string, string>) => Verdict;

const ignored =
  (advice: string): Rule =>
  () => ({ ignored: advice });
const refused =
  (advice: string): Rule =>
  () => ({ refused: advice });

/** For a flag that asks, with this value, for what a server does anyway. */
const unless =
  (usual: string | boolean, otherwise: Rule): Rule =>
  (value, all) =>
    value === usual || switchIn(value) === usual ? [] : otherwise(value, all);

const oneAddress = 'a server has one address for its peers';

const peerUrl =
  (ours: string): Rule =>
  (value) => {
    const word = `${ours}=${reachableUrl(list(value))}`;
    return list(value).length > 1 ? { changed: word, because: oneAddress } : [word];
  };

function clientUrls(value: string): Verdict {
  if (/unixs:\/\//i.test(value)) return { refused: 'a Unix socket has no TLS: use unix://' };
  if (/unix:\/\//i.test(value) && /https:\/\//i.test(value))
    return { refused: 'a Unix socket has no TLS, and cannot stand beside https://' };
  const [first = '', ...others] = new Set(list(value));
  return [`--listen=${first}`, ...(others.length > 0 ? [`--extra-listen=${others.join()}`] : [])];
}

function isZero(value: string): boolean {
  return Number(value) === 0 || durationIn(value) === 0;
}

/** etcd has no upper bound for its times. @param unit of a bare number */
function atMostAYear(flag: string, value: string, unit: string): Verdict {
  const duration = isBareNumber(value) ? `${value}${unit}` : value;
  return (durationIn(duration) ?? 0) > 365 * 86_400_000
    ? { changed: `${flag}=365d`, because: 'that is the limit' }
    : [`${flag}=${duration}`];
}

function retention(value: string, all: ReadonlyMap<string, string>): Verdict {
  if (isZero(value)) return [];
  if (all.get('auto-compaction-mode') !== 'revision')
    return atMostAYear('--history-age', value, 'h');
  // etcd keeps as many revisions as such a duration has nanoseconds.
  return durationIn(value) === undefined
    ? [`--history-revisions=${value}`]
    : { ignored: 'in revision mode it is a number of revisions' };
}

/** The value of an option of `--auth-token jwt,NAME=VALUE,…`. Undefined: there is none, or it is empty. */
export function jwtOption(value: string, name: 'priv-key' | 'ttl'): string | undefined {
  const [kind, ...options] = value.split(',');
  const option = options.find((each) => each.startsWith(`${name}=`));
  return (kind === 'jwt' && option?.slice(name.length + 1)) || undefined;
}

/** etcd-flags.ts reads the key. As in etcd, a `jwt` lives five minutes by default. */
function tokens(value: string): Verdict {
  const [kind] = value.split(',');
  if (kind === 'simple') return [];
  if (kind !== 'jwt') return { refused: 'it is simple, or jwt with its options' };
  if (jwtOption(value, 'priv-key') === undefined)
    return {
      refused:
        'without priv-key etcd only verifies tokens that others have signed, and KeychainDB takes only its own: add priv-key=FILE, which allows logins by password',
    };
  return atMostAYear('--auth-token-ttl', jwtOption(value, 'ttl') ?? '5m', 's');
}

function gatewayOff(value: string): Verdict {
  return switchIn(value) === false ? ['--no-http-api'] : { refused: 'it is true or false' };
}

/** The first pattern that matches gives the rule. */
const rules: readonly (readonly [names: RegExp, rule: Rule])[] = [
  [/^name$/, (value) => [`--id=${value}`]],
  [/^listen-client-urls$/, clientUrls],
  [/^listen-client-http-urls$/, (value) => [`--extra-listen=${value}`]],
  [/^listen-peer-urls$/, peerUrl('--peer-listen')],
  [/^initial-advertise-peer-urls$/, peerUrl('--advertise')],
  [/^auto-compaction-retention$/, retention],
  [
    /^auto-compaction-mode$/,
    unless('periodic', unless('revision', refused('it is periodic or revision'))),
  ],
  // etcd-config-file.ts has read it.
  [/^config-file$/, () => []],
  [/^auth-token$/, tokens],

  [/^discovery(-srv|-endpoints|-token)?$/, refused('name the servers in --cluster')],
  [/^proxy$/, unless('off', refused('use `keychaindb proxy`'))],
  [/^force-new-cluster$/, unless(false, refused('use `keychaindb recover`'))],
  [/^(peer-)?auto-tls$/, unless(false, refused('make certificates with `keychaindb certs`'))],
  [
    /^peer-cert-allowed-|^peer-skip-/,
    unless(
      false,
      refused('a peer needs keychaindb://server/ID in its certificate, or --peer-cert-allowed-cn'),
    ),
  ],
  [
    /^(peer-)?client-(cert|key)-file$/,
    refused('a server uses --peer-cert-file in both directions'),
  ],
  [
    /^client-cert-allowed-/,
    refused('no such check exists: use users, or change --trusted-ca-file'),
  ],
  [/^enable-grpc-gateway$/, unless(true, gatewayOff)],
  // The start script of Bitnami's image enables auth with it.
  [/^root-password(-file)?$/, refused('enable users with `keychaindb auth apply`')],

  [/^heartbeat-interval$/, ignored('see --heartbeat-ms')],
  [/^election-timeout$/, ignored('see --detection-ms and --election-ms')],
  [/^initial-cluster-token$/, ignored('each cluster has an id of its own')],
  [/^wal-dir$/, ignored('the log is part of the store in --data-dir')],
  [
    /^(snapshot-(count|catchup-entries)|max-(snapshots|wals))$/,
    ignored('--log-bytes-max bounds the log'),
  ],
  [/^compaction-/, ignored('see --compaction-share')],
  [
    /corrupt-check|^compact-hash-check/,
    ignored('servers compare their data all the time: --compare-interval'),
  ],
  [
    /^(debug|logger|log-(outputs?|format|package-levels))$|log-rotation/,
    ignored('the log is JSON, on stderr; see --log-level'),
  ],
  [/distributed-tracing/, ignored('see --otlp and --trace-ratio')],
  [/^warning-/, ignored('see --slow')],
  [/^unsafe-no-fsync$/, ignored('every write is synced')],
  [/^enable-v2(v3)?$/, unless(false, ignored('only the API of version 3 is served'))],
  [
    /^(backend-|discovery-|bootstrap-defrag|grpc-keepalive-|socket-reuse-|raft-|proxy-|enable-lease-checkpoint)|^(bcrypt-cost|downgrade-check-time|enable-pprof|feature-gates|initial-election-tick-advance|max-concurrent-streams|max-learners|memory-mlock|metrics|pre-vote|self-signed-cert-validity|stop-grpc-service-on-defrag|strict-reconfig-check|txn-mode-write-with-shared-buffer|v2-deprecation)$/,
    ignored('KeychainDB has no such setting'),
  ],
];

const atMost =
  (most: number) =>
  (value: string, flag: string): Verdict | undefined => {
    if (isZero(value))
      return { ignored: '0 would refuse every such request, so the default holds' };
    return Number(value) > most
      ? { changed: `${flag}=${most}`, because: 'that is the limit' }
      : undefined;
  };

/** Values that etcd takes for the flags that we have, too. Undefined: the value means the same here. */
const specialValues: Readonly<
  Record<string, (value: string, flag: string) => Verdict | undefined>
> = {
  'quota-backend-bytes': (value) => (Number(value) < 0 ? [] : undefined),
  'max-request-bytes': atMost(valueBytesCeiling),
  'max-txn-ops': atMost(txnPartsMax),
  'auth-token-ttl': (value, flag) => (isZero(value) ? [] : atMostAYear(flag, value, 's')),
  'watch-progress-notify-interval': (value) =>
    isZero(value) || value.startsWith('-') ? [] : undefined,
  'log-level': (value, flag) => [`${flag}=${value.toLowerCase().replace(/^d?panic$/, 'fatal')}`],
  'advertise-client-urls': (value, flag) => {
    const named = list(value).filter((url) => !isWildcard(endpointOf(url).address));
    return named.length > 0 ? [`${flag}=${named}`] : { ignored: 'no client can dial that address' };
  },
  'initial-cluster': (value, flag) => {
    const nameOf = (item: string): string => item.split('=', 1)[0] ?? '';
    const items = list(value).filter((item) => nameOf(item) !== '');
    const names = [...new Set(items.map(nameOf))];
    if (names.length === items.length) return undefined;
    const chosen = names.map((name) => reachableUrl(items.filter((item) => nameOf(item) === name)));
    return { changed: `${flag}=${chosen}`, because: oneAddress };
  },
};

/** For one of our own flags on a command line of etcd. */
export function verdictOnShared(name: string, value: string): Verdict {
  return specialValues[name]?.(value, `--${name}`) ?? [`--${name}=${value}`];
}

/** Undefined: etcd has no such flag. @param name without dashes and `experimental-` in front */
export function ruleFor(name: string): Rule | undefined {
  return rules.find(([names]) => names.test(name))?.[1];
}

/** Is this flag of ours also one of etcd's? */
export function isSharedFlag(name: string): boolean {
  return (
    name in specialValues ||
    /^(peer-)?((cert|key|trusted-ca)-file|client-cert-auth)$|^(cipher-suites|(client|peer)-crl-file|cors|data-dir|host-whitelist|initial-cluster-state|listen-metrics-urls|peer-cert-allowed-cn|tls-m(in|ax)-version)$/.test(
      name,
    )
  );
}

/** Does the flag stand without a value? */
export function isEtcdSwitch(name: string): boolean {
  return /^(enable-(?!v2v3)|socket-reuse-|peer-skip-|discovery-insecure|stop-grpc-|txn-mode-)|(auto-tls|-check|-enabled)$|^(debug|force-new-cluster|initial-election-tick-advance|memory-mlock|pre-vote|unsafe-no-fsync)$/.test(
    name,
  );
}
