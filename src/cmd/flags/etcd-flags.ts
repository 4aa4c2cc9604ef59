import type { Command } from 'commander';
import { isBareNumber, list } from './parsers.js';

/*
 * The flags of etcd at `keychaindb server`. One that means the same as one of ours is translated. Any other is refused with what to
 * do instead, and none is ignored: an operator may rely on it.
 */

/** The words of our command line that stand for the flag; or a text that says what to do. */
type Translation = (value: string) => readonly string[] | string;

const renamed =
  (ours: string): Translation =>
  (value) =>
    list(value).length > 1
      ? `${ours} takes one address; 0.0.0.0:PORT stands for all`
      : [`${ours}=${value}`];

/** For a flag that asks, with this value, for what a server does anyway. */
const onlyWith =
  (usual: string, advice: string): Translation =>
  (value) =>
    value === usual ? [] : advice;

const translations: ReadonlyMap<string, Translation> = new Map([
  ['name', (value) => [`--id=${value}`]],
  ['listen-client-urls', renamed('--listen')],
  ['listen-client-http-urls', renamed('--http')],
  ['listen-peer-urls', renamed('--peer-listen')],
  ['initial-advertise-peer-urls', renamed('--advertise')],
  ['initial-cluster-state', onlyWith('new', 'use --join in place of --initial-cluster')],
  ['auto-compaction-mode', onlyWith('periodic', 'use --log-entries-max COUNT')],
  [
    'auto-compaction-retention',
    (value) => (value === '0' ? [] : [`--history-age=${value}${isBareNumber(value) ? 'h' : ''}`]),
  ],
]);

/** The first pattern that matches gives the advice. */
const advices: readonly (readonly [names: RegExp, advice: string])[] = [
  [/^config-file$/, 'use --config, with the names of our flags'],
  [/^heartbeat-interval$/, 'use --heartbeat-ms, and see "Timeouts" in docs/deploy.md'],
  [/^election-timeout$/, 'use --detection-ms and --election-ms'],
  [/^initial-cluster-token$/, 'leave it out: each new cluster gets a random id'],
  [/^discovery/, 'name the servers in --cluster'],
  [/^force-new-cluster$/, 'use `keychaindb cluster restore`; `keychaindb status` prints the steps'],
  [/^(listen-metrics-urls|metrics)$/, '/metrics and /health are at --listen, and at --http'],
  [/^wal-dir$/, 'the log is part of the store in --data-dir'],
  [/^(snapshot-(count|catchup-entries)|max-(snapshots|wals))$/, '--log-bytes-max bounds the log'],
  [/^compaction-/, 'use --compaction-share'],
  [
    /corrupt-check|^compact-hash-check/,
    'servers compare their data all the time: --compare-interval',
  ],
  [/^((peer-)?auto-tls|self-signed-cert-validity)$/, 'make certificates with `keychaindb certs`'],
  [
    /^peer-cert-allowed-|^peer-skip-/,
    'a peer needs keychaindb://server/ID in its certificate, or --peer-cert-allowed-cn',
  ],
  [/^(peer-)?client-(cert|key)-file$/, 'a server uses --peer-cert-file in both directions'],
  [
    /crl-file$|^client-cert-allowed-/,
    'no such check exists: use users, or change --trusted-ca-file',
  ],
  [
    /^(cipher-suites|tls-max-version)$/,
    'only --tls-min-version can be set; it is TLS1.3 by default',
  ],
  [/^auth-token$/, 'tokens are always signed; --auth-token-ttl sets their time'],
  [/^(logger|log-outputs|log-format)$|log-rotation/, 'leave it out: the log is JSON, on stderr'],
  [/distributed-tracing/, 'use --otlp and --trace-ratio'],
  [/^warning-/, 'use --slow'],
  [/^unsafe-no-fsync$/, 'leave it out: every write is synced'],
  [
    /^(backend-|bootstrap-defrag|grpc-keepalive-|socket-reuse-|raft-|enable-(grpc-gateway|pprof|v2)$)|^(bcrypt-cost|downgrade-check-time|feature-gates|initial-election-tick-advance|max-concurrent-streams|max-learners|memory-mlock|pre-vote|strict-reconfig-check|v2-deprecation)$/,
    'leave it out: KeychainDB has no such setting',
  ],
];

export function acceptEtcdFlags(command: Command): void {
  const parseOptions = command.parseOptions.bind(command);
  command.parseOptions = (words) => {
    const { ours, refusals } = translate(command, words);
    if (refusals.length > 0) command.error(refusals.join('\n'));
    return parseOptions(ours);
  };
}

function translate(command: Command, words: readonly string[]) {
  const [rest, ours, refusals]: [string[], string[], string[]] = [[...words], [], []];
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    const [, flag = '', inline] = /^(--[^=]+)(?:=(.*))?$/s.exec(word) ?? [];
    const name = flag.replace(/^--(experimental-)?/, '');
    const own = command.options.find(({ long }) => long === `--${name}`);
    const translation = translations.get(name);
    const advice = advices.find(([names]) => names.test(name))?.[1];
    let result: ReturnType<Translation> = [word];
    if (own !== undefined) {
      const value = own.required && inline === undefined ? rest.splice(0, 1) : [];
      result = [word.replace(flag, `--${name}`), ...value];
    } else if (translation !== undefined) {
      const value = inline ?? rest.shift();
      result = value === undefined ? 'its value is missing' : translation(value);
    } else if (advice !== undefined) result = advice;
    if (typeof result === 'string') refusals.push(`error: etcd's ${flag}: ${result}`);
    else ours.push(...result);
  }
  return { ours, refusals };
}
