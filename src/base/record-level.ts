/*
 * A record that the previous release would misread belongs to a higher level. It is written only when the view says that every process
 * reads this level (`View.records`). A level is closed with its release; the next addition opens another one. src/migrate/README.md lists
 * the levels.
 */

/** The newest level that this program reads in the logs of chains and coordinators. */
export const recordLevelKnown = 6;

/** The level of the previous release, which every peer reads. No node serves in a lower view, and a leader raises one first. */
export const recordLevelFloor = 5;

/** From this level on, the view has the member ids of servers. Below it, their members do not change. */
export const recordLevelOfMemberIds = 6;

/** The newest format of a data directory that this program knows; an older program refuses a newer one. */
export const formatVersion = 8;
/** The format of a new directory. It is raised before the store gets records that older programs would take for damage. */
export const formatAtFirst = 1;
/** The format of a store with a base, in which the log may begin later than at entry 1. */
export const formatOfBases = 2;

/** The format of a log that may have records of this level (`View.records`). No program sets a format that it would refuse itself. */
export function formatOfRecords(records: number): number {
  return records === 0 ? formatAtFirst : Math.min(formatVersion, formatOfBases + records);
}
