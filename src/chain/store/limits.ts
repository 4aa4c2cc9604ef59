/** Share of the time for making a base, feeding a SYNCING member and deleting dropped blocks. */
export const compactionShareDefault = 0.2;
