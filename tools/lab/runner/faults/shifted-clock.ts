/* Preloaded into a server whose machine was reverted: its wall clock is behind by $LAB_CLOCK_BEHIND_MS. */
const { now } = Date;
const behindMs = Number(process.env['LAB_CLOCK_BEHIND_MS']);
Date.now = (): number => now() - behindMs;
