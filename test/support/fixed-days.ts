/** The events of each day that long/days runs. With the seed 1 the servers of `shutdown` stop one after the other. */
export const fixedDays = {
  shutdown: ['loss-at-shutdown'],
  disks: ['new-disks', 'loss-during-catch-up'],
  link: ['mtu@head', 'loss'],
  names: ['swapped-addresses', 'absent-names', 'loss'],
} as const;
