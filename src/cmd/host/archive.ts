import { statSync } from 'node:fs';
import { KeychainError } from '../../base/errors.js';
import type { Archive } from '../../copy/archive/archive.js';
import type { ArchiveConfig } from '../../copy/archive/archiver.js';
import { foundingGuard } from '../../copy/archive/founding.js';
import { openArchive, withKeyFile } from '../../copy/archive/open.js';
import { shippingLimits } from '../../copy/archive/shipping.js';
import { watchForRestore } from '../../copy/backup/restore-mark.js';
import type { CoordinatorConfig } from '../../server/config.js';
import type { Host } from '../../server/host.js';
import type { archiveFlags } from '../flags/archive-flags.js';
import type { FlagsOf } from '../flags/command.js';
import type { ServerFlags } from '../flags/role-flags.js';
import { followFiles } from './follow-files.js';

/** The archive of a server or node; undefined if it has none. Rejects with BAD_REQUEST. */
export async function archiveOf(
  flags: FlagsOf<typeof archiveFlags> & { readonly dataDir: string },
  { telemetry }: Pick<Host, 'telemetry'>,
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
  const opened = await openArchive({ archive: url, archiveKeyFile, dataDir });
  // A pipe, such as `<(vault read …)`, can be read only once.
  const isFile = archiveKeyFile !== undefined && statSync(archiveKeyFile).isFile();
  const archive = isFile ? followingKeys(opened, archiveKeyFile, telemetry) : opened;
  return { archive, limits: shippingLimits(archiveKeep) };
}

function followingKeys(opened: Archive, file: string, { log }: Host['telemetry']): Archive {
  const { archive, reload } = withKeyFile(opened, file);
  const read = async (): Promise<void> => {
    if (await reload())
      log.info({ keys: archive.keyIds }, `new keys for the archive; ${archive.keyIds[0]} encrypts`);
  };
  followFiles(read, (message) => log.error(`${message}; the former keys stay in use`));
  return archive;
}

/** Throws BAD_REQUEST. */
export function beforeFoundingOf(
  flags: ServerFlags & { readonly advertise: string },
  config: ArchiveConfig | undefined,
  { clock, random, fatal, telemetry }: Host,
): CoordinatorConfig['beforeFounding'] {
  const { id, dataDir, advertise: address, archiveRestore, archiveTimeline: timeline } = flags;
  if (archiveRestore && config === undefined)
    refuse('--archive-restore needs --archive: add it, or run `archive restore`');
  if (!archiveRestore && timeline !== undefined)
    refuse('--archive-timeline needs --archive-restore: add it, such as --archive-restore latest');
  if (config === undefined) return undefined;
  const target = archiveRestore && { ...archiveRestore, timeline };
  const notice = (text: string): void => telemetry.log.info(text);
  const options = { id, dataDir, address, target, clock, random, fatal, notice };
  const guard = foundingGuard(config.archive, options);
  // A server that waits holds no lock, so `archive restore` may fill its directory meanwhile.
  const isRestored = watchForRestore(dataDir);
  return async (isFirst) => (isRestored() ? 'restored' : guard(isFirst));
}

function refuse(message: string): never {
  throw new KeychainError('BAD_REQUEST', message, { flag: '--archive' });
}
