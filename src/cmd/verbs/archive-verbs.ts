import { snapshotMsMax } from '../../api/archive-relay.js';
import { type PointReport, pointReport, timelineReport } from '../../api/status/archive.js';
import { KeychainError, leaveDamage } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { numberText } from '../../base/number-text.js';
import { plain, say } from '../../base/terminal-text.js';
import { type Archive, readerOutageMs } from '../../copy/archive/archive.js';
import { keyUsesOf } from '../../copy/archive/key-uses.js';
import { pointText } from '../../copy/archive/layout.js';
import { listTimelines, originText, timelinesNamed } from '../../copy/archive/locate.js';
import { openArchive } from '../../copy/archive/open.js';
import { restoreArchive } from '../../copy/archive/restore.js';
import { shippingLimits } from '../../copy/archive/shipping.js';
import { readSnapshotLink } from '../../copy/archive/snapshots.js';
import type { Timeline } from '../../copy/archive/timeline.js';
import { Verification } from '../../copy/archive/verify.js';
import { compareWithCluster, type Drill, restoreInMemory } from '../../copy/past/drill.js';
import { ArchiveService } from '../../gen/keychaindb/v1/archive.js';
import { archiveReadFlags } from '../flags/archive-flags.js';
import { command, type Exit, type FlagsOf, group } from '../flags/command.js';
import { durationTo, wholeNumber, zonedTime } from '../flags/parsers.js';
import { print, table } from '../terminal/output.js';
import { clientCommand, clientFlags, connectorAs, outputFlags } from './client-command.js';
import { callLong } from './long-call.js';
import {
  type Bar,
  failedCheck,
  interruptible,
  newServerFlags,
  restoreOptionsOf,
  sayRestored,
} from './snapshot-verbs.js';

/* `keychaindb archive …`: the continuous backup (docs/backup.md). Only `snapshot` and `verify --compare` need a server. */

const args = { '<url>': { help: 'The archive is a folder, or s3://BUCKET/PATH.' } } as const;

const status = command('status', {
  help: 'Print what an archive can restore.',
  examples: ['archive status s3://backups/prod --archive-key-file archive.key'],
  args,
  flags: { ...archiveReadFlags, ...outputFlags },
  run: ({ url }, flags) =>
    reading(url, flags, async (archive) => {
      const timelines = timelinesNamed(
        await listTimelines(archive, { skipsDamaged: true }),
        flags.timeline,
      );
      // Names need no key, but a wrong one should not wait for the day of the restore.
      if (flags.archiveKeyFile !== undefined) await checkKey(timelines);
      const keys = await Promise.all(timelines.map(keysOf));
      const reports = timelines.map((each, at) => ({
        ...timelineReport(each.summary),
        keys: keys[at],
      }));
      const json = { url: archive.url, timelines: reports };
      print(flags.output === 'json' ? JSON.stringify(json) : statusTable(timelines, keys));
    }),
});

const verify = command('verify', {
  help: 'Check every object of an archive, and build its newest state.',
  examples: ['archive verify s3://backups/prod --archive-key-file archive.key --compare'],
  args,
  flags: {
    '--compare': {
      help: 'Also compare that state with the cluster at --endpoints, key by key.',
    },
    ...archiveReadFlags,
    ...clientFlags,
  },
  run: ({ url }, flags) =>
    reading(url, flags, async (archive, bar) => {
      const timelines = timelinesNamed(await listTimelines(archive), flags.timeline);
      await checkKey(timelines);
      // A missing right must not wait for the end of a long check.
      await using cluster = flags.compare ? (await connectorAs(flags))() : undefined;
      await cluster?.range({ prefix: '', limit: 1, keysOnly: true });
      const checks = timelines.map((timeline) => new Verification(timeline));
      for (const check of checks) {
        await check.checkSnapshots(bar('snapshot pieces checked'));
        await check.checkLog(bar('log entries checked'));
      }
      const damage = checks.flatMap((check) => check.damage);
      const objects = checks.reduce((sum, check) => sum + check.objects, 0);
      say(`${objects} objects checked: ${damage.length === 0 ? 'no' : 'found'} damage`);
      const drill = await (cluster
        ? compareWithCluster(timelines, cluster)
        : restoreInMemory(timelines.at(-1) as Timeline)
      ).catch((error: unknown): Drill => {
        // The damage matters more than why the rest has failed.
        if (damage.length === 0) throw error;
        return { state: undefined, failure: KeychainError.from(error).message };
      });
      sayDrill(drill);
      const { state, failure, lagMs = null } = drill;
      const json = {
        objects,
        damage,
        timelines: timelines.map(({ summary }) => timelineReport(summary)),
        restored: state ? { ...state, time: new Date(state.time).toJSON() } : null,
        lagMs,
        failure: failure ?? null,
      };
      const lines = [
        statusTable(timelines),
        ...damage.map((text) => `damage: ${plain(text)}`),
        ...(failure === undefined ? [] : [`failed: ${plain(failure)}`]),
      ];
      print(flags.output === 'json' ? JSON.stringify(json) : lines.join('\n'));
      return damage.length === 0 && failure === undefined ? exitCodes.ok : exitCodes.unhealthy;
    }),
});

function sayDrill({ state, failure, lagMs }: Drill): void {
  if (state === undefined) return;
  const counts = `keys: ${numberText(state.keys)}, users: ${numberText(state.users)}`;
  say(
    `restored ${pointText(state)} of timeline ${state.timeline} in ${state.seconds} s; ${counts}`,
  );
  if (lagMs !== undefined && failure === undefined)
    say(
      `equal to the cluster at that revision; the archive is ${(lagMs / 1_000).toFixed(1)} s behind`,
    );
}

const restore = command('restore', {
  help: "Restore an archive into the data directory of a new cluster's first server.",
  examples: [
    'archive restore s3://backups/prod --archive-key-file archive.key --id s1 --data-dir data --peer-listen 10.0.0.1:7100',
  ],
  args,
  flags: {
    ...newServerFlags,
    '--to-revision <revision>': {
      help: 'Restore the state of this revision. The default is the newest state.',
      parse: wholeNumber(1),
    },
    '--to-time <time>': {
      help: "Restore the state at this time, such as 2026-11-23T10:00:00Z or '10m ago'.",
      parse: zonedTime,
      conflicts: 'toRevision',
    },
    ...archiveReadFlags,
  },
  run: ({ url }, flags) =>
    reading(url, flags, async (archive, bar) => {
      const target = { revision: flags.toRevision, time: flags.toTime, timeline: flags.timeline };
      const restored = await restoreArchive(archive, target, {
        ...restoreOptionsOf(flags),
        pieces: bar('snapshot pieces restored'),
        entries: bar('log entries restored'),
        notice: say,
      });
      sayRestored(restored, flags);
    }),
});

const snapshot = clientCommand('snapshot', {
  help: 'Let the cluster write a snapshot to its archive now.',
  examples: ['archive snapshot'],
  flags: {
    '--init': {
      help: 'Begin the archive again, after you have emptied it on purpose.',
      variable: false,
    },
    '--wait <duration>': {
      help: 'Wait this long for the snapshot. The default is 10m.',
      parse: durationTo(snapshotMsMax, '1d', Infinity),
      variable: false,
    },
  },
  async run(client, _, flags) {
    const { init = false, wait = 600_000 } = flags;
    const request = { init, timeoutMs: Math.ceil(wait) };
    const point = await callLong(client, flags, {
      method: ArchiveService.takeSnapshot,
      request,
      waitMs: wait,
    });
    const text = `the snapshot of ${pointText(point)} is archived and read back`;
    print(flags.output === 'json' ? JSON.stringify(pointReport(point)) : text);
  },
});

export const archive = group('archive', 'Inspect and restore the continuous backup.', [
  status,
  verify,
  restore,
  snapshot,
]);

/** Returns the exit code. An interrupt ends the calls to the archive, so that the work tidies up. */
async function reading(
  url: string,
  { archiveKeyFile }: FlagsOf<typeof archiveReadFlags>,
  work: (archive: Archive, bar: Bar) => Exit,
): Promise<number> {
  const code = await interruptible(async (bar, signal) => {
    const archive = (await openArchive({ archive: url, archiveKeyFile })).with({
      signal,
      outageMs: readerOutageMs,
      notice: say,
    });
    return (await work(archive, bar).finally(() => archive.close())) ?? exitCodes.ok;
  }).catch((error: unknown) => process.exit(failedCheck(error)));
  // After a failure or an interrupt, a call into a hung mount would keep the process alive.
  return code === exitCodes.interrupted ? process.exit(code) : code;
}

/** Rejects with BAD_REQUEST if the key does not open the newest snapshot. */
async function checkKey(timelines: readonly Timeline[]): Promise<void> {
  const newest = timelines.at(-1);
  const snapshot = newest?.snapshots.at(-1);
  if (newest && snapshot) await readSnapshotLink(newest.archive, snapshot).catch(leaveDamage);
}

interface KeyReport {
  readonly id: string;
  /** Its place among the keys of --archive-key-file, from 1; null: it is not there. */
  readonly position: number | null;
  /** The first state that does not need it, and when the earlier ones expire; null: the newest state needs it. */
  readonly neededBefore: PointReport | null;
  readonly neededUntil: string | null;
}

async function keysOf(timeline: Timeline): Promise<readonly KeyReport[]> {
  const { keepMs } = timeline.marker ?? shippingLimits();
  return (await keyUsesOf(timeline)).map(({ id, before }) => ({
    id,
    position: timeline.archive.keyIds.indexOf(id) + 1 || null,
    neededBefore: before ? pointReport(before) : null,
    neededUntil: before ? new Date(before.time + keepMs).toJSON() : null,
  }));
}

function keyText({ id, position, neededBefore, neededUntil }: KeyReport): string {
  const key = `key ${id} (${position === null ? 'not given' : `number ${position} in the key file`})`;
  if (neededBefore === null) return `${key}: needed for the newest state`;
  return `${key}: needed until ${neededUntil} at least, for the states before revision ${neededBefore.revision}`;
}

function statusTable(
  timelines: readonly Timeline[],
  keys: readonly (readonly KeyReport[])[] = [],
): string {
  const texts = timelines.map((timeline, at) => {
    const { name, spans, gaps } = timeline;
    const title = `timeline ${name}${plain(originText(timeline, timelines))}`;
    if (spans.length === 0) return `${title} has no complete snapshot`;
    const rows = spans.map(({ from, to, snapshots }) => {
      const ends = [from, to].map((point) => pointReport(timeline.dated(point)));
      return [
        ...ends.flatMap(({ revision, time }) => [`${revision}`, time]),
        `${snapshots.length}`,
      ];
    });
    return [
      `${title} can restore:`,
      table(['FROM', 'AT', 'THROUGH', 'AT', 'SNAPSHOTS'], rows).trimEnd(),
      ...gaps.map(
        ({ after, before }) => `gap: ${timeline.textOf(after)} to ${timeline.textOf(before)}`,
      ),
      ...(keys[at] ?? []).map(keyText),
    ].join('\n');
  });
  return texts.join('\n\n');
}
