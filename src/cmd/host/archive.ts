import type { ArchiveConfig } from '../../archive/archiver.js';
import { openArchive } from '../../archive/open.js';
import { shippingLimits } from '../../archive/shipper.js';
import { KeychainError } from '../../base/errors.js';
import type { archiveFlags } from '../flags/archive-flags.js';
import type { FlagsOf } from '../flags/command.js';

/** The archive of a server or node; undefined if it has none. Rejects with BAD_REQUEST. */
export async function archiveOf(
  flags: FlagsOf<typeof archiveFlags> & { readonly dataDir: string },
): Promise<ArchiveConfig | undefined> {
  const { archive: url, archiveKeyFile, archivePlain = false, archiveKeep, dataDir } = flags;
  if (url === undefined) {
    // The variable of the key file may be set for the commands that read an archive.
    if (!archivePlain && archiveKeep === undefined) return undefined;
    refuse('--archive-keep and --archive-plain need --archive: name a folder or s3://BUCKET/PATH');
  }
  if (archivePlain && archiveKeyFile !== undefined)
    refuse('--archive-plain contradicts --archive-key-file: leave one of them out');
  if (!archivePlain && archiveKeyFile === undefined) {
    refuse(
      '--archive needs --archive-key-file, because the archive holds all data and the key that signs tokens. Make the file with `openssl rand -hex 32`, or pass --archive-plain',
    );
  }
  const archive = await openArchive({ archive: url, archiveKeyFile, dataDir });
  return { archive, limits: shippingLimits(archiveKeep) };
}

function refuse(message: string): never {
  throw new KeychainError('BAD_REQUEST', message, { flag: '--archive' });
}
