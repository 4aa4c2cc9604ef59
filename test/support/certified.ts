import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'tap';
import { Authority, type Holder, type Lifetime, lifetimeOf } from '../../src/cmd/verbs/certs.js';
import { Certificates } from '../../src/net/tls/certificates.js';
import { SecureConnector } from '../../src/net/tls/secure-connector.js';

/** The files of one holder of a certificate. */
export interface Files {
  readonly cert: string;
  readonly key: string;
  readonly ca: string;
}

const here = ['127.0.0.1', 'localhost'];

/** A folder with a CA, and the certificates that it makes. */
export class Certified {
  readonly dir: string;
  readonly #authority: Authority;

  static async make(t: Pick<Test, 'teardown'>, authority?: Authority): Promise<Certified> {
    const dir = mkdtempSync(join(tmpdir(), 'keychaindb-certs-'));
    t.teardown(() => rmSync(dir, { recursive: true }));
    return new Certified(
      dir,
      authority ?? (await Authority.make('the CA of a test', lifetimeOf(10))),
    );
  }

  private constructor(dir: string, authority: Authority) {
    this.dir = dir;
    this.#authority = authority;
    writeFileSync(this.ca, authority.own.cert);
  }

  get ca(): string {
    return join(this.dir, 'ca.crt');
  }

  /** @param uri e.g. `node/n1`; a client has none */
  async holder(name: string, uri?: string, lifetime?: Lifetime, hosts = here): Promise<Files> {
    const holder: Holder = {
      commonName: name,
      hosts,
      uris: uri === undefined ? [] : [`keychaindb://${uri}`],
    };
    const { cert, key } = await this.#authority.certify(holder, lifetime ?? lifetimeOf(1));
    const files = {
      cert: join(this.dir, `${name}.crt`),
      key: join(this.dir, `${name}.key`),
      ca: this.ca,
    };
    writeFileSync(files.cert, cert);
    writeFileSync(files.key, key);
    return files;
  }
}

/** Connects with a certificate. */
export function connectorOf(files: Partial<Files>, isForProcesses = false): SecureConnector {
  return new SecureConnector({ certificates: new Certificates(files), isForProcesses });
}
