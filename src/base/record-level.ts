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
