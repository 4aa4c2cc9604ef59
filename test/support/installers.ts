/*
 * The certificates, flags and calls of five installers of etcd, as their sources have them. Each machine has an address of its own on
 * loopback.
 */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { freePorts } from '../../src/net/socket/free-ports.js';
import { main } from '../../tools/lab/processes/cluster.js';

export interface Machine {
  readonly name: string;
  readonly host: string;
  /** host:port for clients. */
  readonly client: string;
  readonly peerUrls: readonly string[];
  readonly ports: Readonly<Record<'client' | 'peer' | 'more', number>>;
}

export type Files = Readonly<Record<'ca' | 'cert' | 'key', string>>;

interface Subject {
  readonly cn?: string;
  readonly hosts?: readonly string[];
  readonly usages?: string;
}

const both = 'serverAuth,clientAuth';

/** The certificates of one cluster. Each is made at its first use. */
export class Pki {
  readonly #dir: string;

  constructor(dir: string) {
    this.#dir = dir;
  }

  signed(name: string, subject: Subject): Files {
    const ca = this.#make('ca', { cn: 'etcd-ca' }, []);
    const leaf = ['-CA', ca.cert, '-CAkey', ca.key, '-addext', 'basicConstraints=CA:false'];
    return { ...this.#make(name, subject, leaf), ca: ca.cert };
  }

  /** It is its own CA. */
  selfSigned(name: string, subject: Subject): Files {
    return this.#make(name, subject, [], 'P-521');
  }

  #make(name: string, { cn, hosts = [], usages }: Subject, more: string[], curve = 'P-256'): Files {
    const [cert, key] = [join(this.#dir, `${name}.crt`), join(this.#dir, `${name}.key`)];
    const names = hosts.map((host) => `${/^[\d.]+$/.test(host) ? 'IP' : 'DNS'}:${host}`);
    const words = [
      ...`req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:${curve}`.split(' '),
      ...['-subj', cn === undefined ? '/O=etcd' : `/CN=${cn}`, '-out', cert, '-keyout', key],
      ...(names.length > 0 ? ['-addext', `subjectAltName=${names}`] : []),
      ...(usages === undefined ? [] : ['-addext', `extendedKeyUsage=${usages}`]),
    ];
    if (!existsSync(cert)) execFileSync('openssl', [...words, ...more], { stdio: 'pipe' });
    return { ca: cert, cert, key };
  }
}

type Settings = Readonly<Record<string, string>>;

export interface Installer {
  nameOf(number: number): string;
  certificatesOf(machine: Machine, pki: Pki): Readonly<Record<'server' | 'peer', Files>>;
  /** With this certificate it changes the members. */
  managerOf(pki: Pki): Files;
  /** Beside the name, the data directory, TLS and the list. */
  settingsOf(machine: Machine): Settings;
  readonly addsLearners: boolean;
  /** Its settings are `ETCD_…` variables. */
  readonly usesVariables?: true;
  /** Only a server's first start gets `--initial-cluster`. */
  readonly restartsWithoutList?: true;
  /** It moves the leader away from a member before it removes that one. */
  readonly movesLeader?: true;
  /** A member gets the call that removes it. */
  readonly leavesByItself?: true;
  /** A replacement has the name and the address of the member that was removed before it. */
  readonly replacesInPlace?: true;
  /** Its clients are on the same machine. */
  readonly hasLocalClients?: true;
  readonly hasTwoAddresses?: true;
}

const hostOf = (number: number): string => `127.0.0.${10 + number}`;
const allHosts = [1, 2, 3, 4, 5, 6].map(hostOf);
const local = ['localhost', '127.0.0.1'];

export async function machineOf(installer: Installer, number: number): Promise<Machine> {
  const [client = 0, peer = 0, more = 0] = await freePorts(3);
  const host = hostOf(number);
  const hosts = installer.hasTwoAddresses ? [host, secondAddress(host)] : [host];
  return {
    name: installer.nameOf(number),
    host,
    client: `${installer.hasLocalClients ? '127.0.0.1' : host}:${client}`,
    peerUrls: hosts.map((each) => `https://${each}:${peer}`),
    ports: { client, peer, more },
  };
}

function secondAddress(host: string): string {
  return host.replace('127.0.0', '127.0.1');
}

function urlsOf({ client, peerUrls, ports }: Machine, listens = false): Settings {
  const clients = new Set([`https://${client}`, `https://127.0.0.1:${ports.client}`]);
  return {
    'listen-client-urls': listens ? `https://0.0.0.0:${ports.client}` : [...clients].join(),
    'advertise-client-urls': `https://${client}`,
    'listen-peer-urls': listens ? `https://0.0.0.0:${ports.peer}` : peerUrls.join(),
    'initial-advertise-peer-urls': peerUrls.join(),
  };
}

/** Kubespray gives all holders the same usages and hosts, also the workers. */
export function ofKubespray(pki: Pki, cn: string): Files {
  return pki.signed(cn, { cn, hosts: [...local, ...allHosts], usages: both });
}

/** As kubeadm and Talos make them. */
function named({ name, host }: Machine, pki: Pki) {
  const subject = { cn: name, hosts: [name, host, secondAddress(host)], usages: both };
  return {
    server: pki.signed(`${name}-server`, { ...subject, hosts: [...subject.hosts, ...local] }),
    peer: pki.signed(`${name}-peer`, subject),
  };
}

function ofOperator(pki: Pki, name: string): Files {
  return pki.selfSigned(name, { hosts: allHosts, usages: both });
}

export const installers = {
  Kubespray: {
    nameOf: (number) => `etcd${number}`,
    certificatesOf({ host }, pki) {
      const files = ofKubespray(pki, `etcd-member-node${host.at(-1)}`);
      return { server: files, peer: files };
    },
    managerOf: (pki) => ofKubespray(pki, 'etcd-admin-node1'),
    settingsOf: (machine) => ({
      ...urlsOf(machine),
      ...{ 'initial-cluster-token': 'k8s_etcd', proxy: 'off', 'enable-v2': 'true' },
      ...{ 'election-timeout': '5000', 'heartbeat-interval': '250', metrics: 'basic' },
      ...{ 'auto-compaction-retention': '8', 'quota-backend-bytes': '2147483648' },
      ...{ 'max-request-bytes': '1572864', 'max-snapshots': '5', 'max-wals': '5' },
      ...{ 'log-level': 'info', 'experimental-initial-corrupt-check': 'true' },
    }),
    addsLearners: false,
    usesVariables: true,
  },
  'Cluster API': {
    nameOf: (number) => `control-plane-${'abcdef'[number - 1]}`,
    certificatesOf: named,
    managerOf: (pki) => pki.signed('manager', { cn: 'cluster-api.x-k8s.io', usages: 'clientAuth' }),
    settingsOf: (machine) => ({
      ...urlsOf(machine),
      'listen-metrics-urls': `http://127.0.0.1:${machine.ports.more}`,
      ...{ 'snapshot-count': '10000', 'feature-gates': 'InitialCorruptCheck=true' },
      'watch-progress-notify-interval': '5s',
    }),
    addsLearners: true,
    movesLeader: true,
  },
  k0s: {
    nameOf: (number) => `controller${number}`,
    certificatesOf: ({ host }, pki) => ({
      server: pki.signed('server', { cn: 'etcd-server', hosts: local, usages: both }),
      peer: pki.signed(host, { cn: host, hosts: [host], usages: both }),
    }),
    managerOf: (pki) =>
      pki.signed('client', { cn: 'apiserver-etcd-client', hosts: local, usages: both }),
    settingsOf: (machine) => ({
      ...urlsOf(machine),
      ...{ 'tls-min-version': 'TLS1.2', 'enable-pprof': 'false', 'log-level': 'info' },
    }),
    addsLearners: false,
    restartsWithoutList: true,
    leavesByItself: true,
    hasLocalClients: true,
  },
  Talos: {
    nameOf: (number) => `talos-cp${number}`,
    certificatesOf: named,
    managerOf: (pki) => pki.signed('talos', { cn: 'talos', usages: 'clientAuth' }),
    settingsOf: (machine) => ({
      ...urlsOf(machine, true),
      'listen-client-http-urls': `https://0.0.0.0:${machine.ports.more}`,
      ...{ 'auto-tls': 'false', 'peer-auto-tls': 'false', 'tls-min-version': 'TLS1.3' },
      'feature-gates': 'InitialCorruptCheck=true,CompactHashCheck=true',
      'watch-progress-notify-interval': '5s',
    }),
    addsLearners: true,
    restartsWithoutList: true,
    movesLeader: true,
    leavesByItself: true,
    hasTwoAddresses: true,
  },
  "etcd's operator": {
    nameOf: (number) => `store-${number - 1}`,
    certificatesOf: (_, pki) => ({
      server: ofOperator(pki, 'server'),
      peer: ofOperator(pki, 'peer'),
    }),
    managerOf: (pki) => ofOperator(pki, 'server'),
    settingsOf: (machine) => urlsOf(machine, true),
    addsLearners: true,
    movesLeader: true,
    replacesInPlace: true,
  },
} satisfies Record<string, Installer>;

/** The process of a machine, for `Lab.add`. @param more such as its list */
export function processOf(
  installer: Installer,
  machine: Machine,
  dir: string,
  more: Settings = {},
) {
  const { name: id, client: grpc, host, ports } = machine;
  const { server, peer } = installer.certificatesOf(machine, new Pki(dir));
  const tls = (prefix: string, { ca, cert, key }: Files): Settings => ({
    [`${prefix}cert-file`]: cert,
    [`${prefix}key-file`]: key,
    [`${prefix}trusted-ca-file`]: ca,
    [`${prefix}client-cert-auth`]: 'true',
  });
  const dataDir = join(dir, id);
  const settings = Object.entries({
    ...{ name: id, 'data-dir': dataDir, ...tls('', server), ...tls('peer-', peer) },
    ...installer.settingsOf(machine),
    ...more,
  });
  const variables = settings.map(([name, value]) => [
    `ETCD_${name.toUpperCase().replaceAll('-', '_')}`,
    value,
  ]);
  const given = installer.usesVariables
    ? { env: Object.fromEntries(variables) }
    : { group: settings.map(([name, value]) => `--${name}=${value}`) };
  const argv = [process.execPath, main, 'server'];
  const place = { grpc, http: grpc, peer: `${host}:${ports.peer}`, dataDir };
  return { role: 'server', id, argv, pid: 0, ...place, ...given } as const;
}
