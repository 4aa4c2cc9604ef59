import { type Mutant, one } from './mutant.js';

export const coordinator: readonly Mutant[] = [
  one(
    'living nodes of a starved machine are taken out after the usual silence',
    'R13: patience',
    'coordinator/detector/patience.ts',
    'return Math.min(patience * 2 ** lately, mostMs);',
    'return patience * 2 ** lately > mostMs ? detectionMs : detectionMs;',
  ),
  one(
    'a node of another cluster that was heard before the cluster began becomes a member',
    'a node has one cluster',
    'coordinator/detector/core.ts',
    'forgetStrangers(detector, view.clusterId);',
    'void forgetStrangers;',
  ),
  one(
    'a second process takes the name of a living node',
    'R13: a name has one process',
    'coordinator/detector/core.ts',
    "if (taken !== '') {",
    "if (taken === 'never') {",
  ),
  one(
    'an order is made on any view',
    'R16',
    'coordinator/registry/registry.ts',
    `  if (serving.every((m, place) => m.id === ids[place])) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);`,
    '  if (serving.every((m, place) => m.id === ids[place])) return isSo;',
  ),
  {
    name: 'who is drained is taken in at once',
    rule: 'R16',
    edits: [
      {
        file: 'coordinator/registry/registry.ts',
        find: 'if (member.drained) return',
        put: 'if (member.incarnation < 0) return',
      },
      {
        file: 'coordinator/detector/detector.ts',
        find: '!member.drained &&',
        put: '',
      },
    ],
  },
  one(
    'an older copy of a store goes on alone',
    'R10, decision 20',
    'coordinator/detector/detector.ts',
    "olderCopy(this.#registry, this.#state, m) === '',",
    'olderCopy !== undefined,',
  ),
  one(
    'records are written that a coordinator would misread',
    'decision 19',
    'coordinator/detector/record-level.ts',
    'if (level.prepared === group) {',
    'if (group.length > 0) {',
  ),
  one(
    'a chain is recovered without members that nobody has named',
    'R10',
    'coordinator/registry/registry.ts',
    'if (lost.some((each) => !lostIds.includes(each))) {',
    'if (lost.length === 0) {',
  ),
  {
    name: 'silent members are removed with nobody heard',
    rule: 'R10, mutant 20',
    edits: [
      {
        file: 'coordinator/detector/detector.ts',
        find: 'if (!this.#isServedSince(id, this.#now - this.#timing.detectionMs / 2)) return undefined;',
        put: 'void this.#isServedSince;',
      },
      {
        file: 'coordinator/detector/detector.ts',
        find: `    if (!this.#isServed) return undefined;
    let longest`,
        put: '    let longest',
      },
    ],
  },
  one(
    'a stream that has ended is evidence',
    'R13, decision 13',
    'coordinator/detector/probes.ts',
    'this.#of(process).hasEnded = true;',
    'Object.assign(this.#of(process), { hasEnded: true, refusedAt: 0 });',
  ),
  one(
    'a probe that nobody answers is evidence',
    'R13, decision 13',
    'coordinator/detector/probes.ts',
    "const isRefused = answer === 'refused' && probed.hasEnded;",
    "const isRefused = answer !== 'accepted' && probed.hasEnded;",
  ),
  one(
    'who is refused goes though nobody has outlived it',
    'R10, decision 13',
    'coordinator/detector/detector.ts',
    '(m) => m.id !== member.id && this.#hears(m) && probes.isThereSince(m, goneSince),',
    '(m) => m.id !== member.id && this.#hears(m),',
  ),
  one(
    'a process that returns loses its claim though nobody is heard',
    'R10',
    'coordinator/registry/registry.ts',
    'const isLeft = keepsPlace || isOnlyServing(members, id);',
    'const isLeft = isOnlyServing(members, id);',
  ),
  {
    name: 'a store that was never complete goes on alone',
    rule: 'R10, mutant 10',
    edits: [
      {
        file: 'coordinator/registry/registry.ts',
        find: 'if (serving.length > 0 && !serving.some((m) => equalBytes(m.storeId, member.storeId))) {',
        put: 'if (serving.length > 0 && !serving.some((m) => m.id === member.id || equalBytes(m.storeId, member.storeId))) {',
      },
      {
        file: 'coordinator/detector/detector.ts',
        find: '            this.#serving.some((s) => equalBytes(s.storeId, m.storeId)) &&',
        put: '            this.#serving.some((s) => s.id === m.id || equalBytes(s.storeId, m.storeId)) &&',
      },
    ],
  },
];

export const sickMembers: readonly Mutant[] = [
  one(
    'slowness: a member is judged by a fixed limit',
    'R13',
    'coordinator/detector/slowness.ts',
    'slowFactor * othersMs',
    '0',
  ),
  one(
    'slowness: one witness convicts',
    'R13',
    'coordinator/detector/slowness.ts',
    'Math.min(...reported)',
    'Math.max(...reported)',
  ),
  one(
    'slowness: a busy member is blamed',
    'R13',
    'coordinator/detector/slowness.ts',
    'busy ? tickGapMs : 0',
    '0',
  ),
  one(
    'slowness: idle disks count as fast',
    'R13',
    'coordinator/detector/slowness.ts',
    'return peers.every(({ vitals }) => vitals.syncIsRecent);',
    'return peers.length > 0;',
  ),
  one(
    'slowness: a good second takes nothing away',
    'R13',
    'coordinator/detector/slowness.ts',
    'standing.score - 1',
    'standing.score',
  ),
  one(
    'slowness: a relapse costs no more',
    'R13',
    'coordinator/detector/slowness.ts',
    'standing.relapses + 1',
    '0',
  ),
  one(
    'slowness: one member may be left',
    'R13',
    'coordinator/detector/detector.ts',
    'this.#hears(m)).length >= servingMin',
    'this.#hears(m)).length >= 1',
  ),
  one(
    'slowness: a member on probation joins',
    'R13',
    'coordinator/detector/detector.ts',
    'if (this.#isOnProbation(fed)) return undefined;',
    '',
  ),
  one(
    'slowness: probation outlasts a short chain',
    'R13',
    'coordinator/detector/detector.ts',
    'this.#serving.length >= servingMin && this.#state.slow',
    'this.#state.slow',
  ),
  one(
    'slowness: several members are out',
    'R13',
    'coordinator/detector/detector.ts',
    '[...members, ...others].some(isOut)',
    'others.length < 0',
  ),
  one(
    'slowness: pauses earn patience',
    'R13',
    'coordinator/detector/patience.ts',
    'if (beat.vitals?.pauses && areOthersOnTime) return;',
    '',
  ),
  {
    name: 'space: a member leaves although the others are nearly as full',
    rule: 'R31',
    edits: [
      { file: 'coordinator/detector/stores.ts', find: 'm) >= plenty', put: 'm) > 0' },
      { file: 'coordinator/detector/stores.ts', find: 'member) < plenty', put: 'member) <= 0' },
    ],
  },
  one(
    'space: the head knows only its own disk',
    'R31',
    'chain/protocol/core.ts',
    'noteRoom(state, from.id, value.diskRoomBytes);',
    '',
  ),
  one(
    'space: staged writes are not charged',
    'R31',
    'chain/protocol/space.ts',
    'ledger.bytes - ledger.stagedBytes + room / 2',
    'ledger.bytes + room / 2',
  ),
  one(
    'space: no room is kept for compactions',
    'R31',
    'chain/protocol/space.ts',
    'Math.min(dataBytes, compactionBytesMax)',
    '0',
  ),
  one(
    'space: deletions are refused',
    'R31',
    'chain/protocol/space.ts',
    'if (!grows) return undefined;',
    '',
  ),
  one(
    'space: the alarm never ends',
    'R31',
    'chain/protocol/space.ts',
    'now - before.since < alarmMsMin',
    'now >= before.since',
  ),
];
