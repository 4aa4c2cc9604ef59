import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { systemRandom } from '../../base/random.js';
import { decodeText, readTextFile, unreadableFile } from '../../base/text-file.js';
import { Archive, type ObjectStore } from './archive.js';
import { FolderStore } from './folder-store.js';
import { rootFolder } from './layout.js';
import { parseKeys } from './object-format.js';

export interface ArchivePlace {
  /** A folder, or s3://BUCKET/PATH. */
  readonly archive: string;
  /** Absent: the archive is not encrypted. */
  readonly archiveKeyFile?: string | undefined;
  /** Of the server that writes. The archive does not fill its disk. */
  readonly dataDir?: string | undefined;
}

/** Makes no call to the archive, which may be down. Rejects with BAD_REQUEST for a wrong URL or key file. */
export async function openArchive(place: ArchivePlace): Promise<Archive> {
  const { archiveKeyFile: file } = place;
  if (/^[0-9a-f]{64}$/i.test(file?.trim() ?? '')) {
    const message = '--archive-key-file wants the name of a file, not the key itself';
    throw new KeychainError('BAD_REQUEST', message);
  }
  const keys =
    file === undefined ? new Map() : parseKeys(readTextFile(file, `the key file ${file}`), file);
  return new Archive({ ...(await storeAt(place)), keys, clock: systemClock, random: systemRandom });
}

/** The same archive, with keys that `reload` takes from the file again. If that rejects, the former ones stay. */
export function withKeyFile(
  archive: Archive,
  file: string,
): { readonly archive: Archive; reload(): Promise<boolean> } {
  // All copies of the archive that `with` makes share this map.
  const keys = new Map(archive.keys);
  const name = `the key file ${file}`;
  const reload = async (): Promise<boolean> => {
    const bytes = await readFile(file).catch((error: unknown) =>
      Promise.reject(unreadableFile(name, error)),
    );
    const read = parseKeys(decodeText(bytes, name), file);
    if ([...read.keys()].join() === [...keys.keys()].join()) return false;
    keys.clear();
    for (const [id, key] of read) keys.set(id, key);
    return true;
  };
  return { archive: archive.with({ keys }), reload };
}

/** Tells an archive from a data directory. */
export function isArchive(place: string): boolean {
  return isUrl(place) || existsSync(join(place, rootFolder));
}

/** Also one with a mistake, such as s3:/bucket: it must not become the name of a local folder. */
function isUrl(text: string): boolean {
  return /^\s*(s3:|[a-z][a-z0-9+]+:\/)/i.test(text);
}

async function storeAt({
  archive,
  dataDir,
}: ArchivePlace): Promise<{ readonly url: string; readonly store: ObjectStore }> {
  const path = archive.startsWith('file:///') ? fileURLToPath(archive) : archive;
  if (path.trim() !== '' && !isUrl(path))
    return { url: resolve(path), store: new FolderStore(resolve(path), dataDir) };
  const [, bucket, rest = ''] = /^s3:\/\/([\w.-]+)(\/[^?#@]*)?$/i.exec(archive) ?? [];
  const folders = rest.split('/').filter(Boolean);
  if (bucket === undefined || folders.some((name) => /^\.\.?$/.test(name))) {
    // The URL is not quoted: it may hold a password.
    const message =
      'an archive is a folder or s3://BUCKET/PATH. Give the endpoint in AWS_ENDPOINT_URL, and credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';
    throw new KeychainError('BAD_REQUEST', message);
  }
  const { S3Store } = await import('./s3-store.js');
  const store = new S3Store(bucket, folders.map((name) => `${name}/`).join(''));
  return { url: `s3://${[bucket, ...folders].join('/')}`, store };
}
