import type { Archive } from '../../archive/archive.js';
import { type Point, pointText } from '../../archive/layout.js';
import { openArchive } from '../../archive/open.js';
import { listTimelines, timelinesNamed } from '../../archive/reader.js';
import { restoreArchive } from '../../archive/restore.js';
import { readSnapshotLink } from '../../archive/snapshots.js';
import type { Timeline } from '../../archive/timeline.js';
import { Verification } from '../../archive/verify.js';
import { exitCodes } from '../../base/exit-codes.js';
import { plain, say } from '../../base/terminal-text.js';
import { leaveDamage } from '../../log/event-log.js';
import { archiveReadFlags } from '../flags/archive-flags.js';
import { type CommandSpec, command, type Exit, type FlagsOf, group } from '../flags/command.js';
import { wholeNumber, zonedTime } from '../flags/parsers.js';
import { print, table } from '../terminal/output.js';
import { outputFlags } from './client-command.js';
import {
  type Bar,
  failedCheck,
  interruptible,
  newServerFlags,
  restoreOptionsOf,
  sayRestored,
} from './snapshot-verbs.js';

/* `keychaindb archive …`: reads the continuous backup, without a server (docs/backup.md). */

const args = { '<url>': { help: 'a folder, or s3://BUCKET/PATH' } } as const;

const status = command('status', {
  help: 'print what an archive can restore',
  args,
  flags: { ...archiveReadFlags, ...outputFlags },
  run: ({ url }, flags) =>
    reading(url, flags, async (archive) => {
      const timelines = timelinesNamed(await listTimelines(archive), flags.timeline);
      // Names need no key, but a wrong one should not wait for the day of the restore.
      if (flags.archiveKeyFile !== undefined) await checkKey(timelines);
      const json = { url: archive.url, timelines: timelines.map(timelineJson) };
      print(flags.output === 'json' ? JSON.stringify(json) : statusTable(timelines));
    }),
});

const verify = command('verify', {
  help: 'check every object of an archive',
  args,
  flags: { ...archiveReadFlags, ...outputFlags },
  run: ({ url }, flags) =>
    reading(url, flags, async (archive, bar) => {
      const timelines = timelinesNamed(await listTimelines(archive), flags.timeline);
      await checkKey(timelines);
      const checks = timelines.map((timeline) => new Verification(timeline));
      for (const check of checks) {
        await check.checkSnapshots(bar('snapshot pieces checked'));
        await check.checkLog(bar('log entries checked'));
      }
      const damage = checks.flatMap((check) => check.damage);
      const objects = checks.reduce((sum, check) => sum + check.objects, 0);
      say(`${objects} objects checked: ${damage.length === 0 ? 'no' : 'found'} damage`);
      const json = { objects, damage, timelines: timelines.map(timelineJson) };
      const lines = [statusTable(timelines), ...damage.map((text) => `damage: ${plain(text)}`)];
      print(flags.output === 'json' ? JSON.stringify(json) : lines.join('\n'));
      return damage.length === 0 ? exitCodes.ok : exitCodes.unhealthy;
    }),
});

const restore = command('restore', {
  help: 'as `snapshot restore`, from an archive',
  args,
  flags: {
    ...newServerFlags,
    '--to-revision <revision>': { help: 'leave out later changes', parse: wholeNumber(1) },
    '--to-time <time>': {
      help: 'the same for 2026-11-23T10:00:00Z, or 10m ago',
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

export const archive: CommandSpec = {
  ...group('archive', 'the continuous backup of `server --archive`', [status, verify, restore]),
  examples: ['archive status s3://bucket/prod --archive-key-file key'],
};

/** Returns the exit code. An interrupt ends the calls to the archive, so that the work tidies up. */
async function reading(
  url: string,
  { archiveKeyFile }: FlagsOf<typeof archiveReadFlags>,
  work: (archive: Archive, bar: Bar) => Exit,
): Promise<number> {
  const code = await interruptible(async (bar, signal) => {
    const archive = (await openArchive({ archive: url, archiveKeyFile })).with({ signal });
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

function pointJson({ index, revision, time }: Point): object {
  return { index, revision, time: new Date(time).toJSON() };
}

function timelineJson({ name, spans, gaps, snapshots }: Timeline): object {
  return {
    name,
    spans: spans.map(({ from, to }) => ({ from: pointJson(from), to: pointJson(to) })),
    gaps: gaps.map(({ after, before }) => ({ after: pointJson(after), before: pointJson(before) })),
    snapshots: snapshots.map(pointJson),
  };
}

function statusTable(timelines: readonly Timeline[]): string {
  const texts = timelines.map(({ name, spans, gaps }) => {
    if (spans.length === 0) return `timeline ${name} has no complete snapshot`;
    const rows = spans.map(({ from, to, snapshots }) =>
      [from.revision, new Date(from.time).toJSON(), to.revision, new Date(to.time).toJSON()]
        .concat(snapshots.length)
        .map(String),
    );
    return [
      `timeline ${name} can restore:`,
      table(['FROM', 'AT', 'THROUGH', 'AT', 'SNAPSHOTS'], rows).trimEnd(),
      ...gaps.map(({ after, before }) => `gap: ${pointText(after)} to ${pointText(before)}`),
    ].join('\n');
  });
  return texts.join('\n\n');
}
