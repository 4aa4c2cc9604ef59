import { appendBytesMax } from '../../../src/raft/limits.js';
import { check } from '../base/check.js';
import { Group, type Member } from './group.js';

/** A sequence of steps that random walks take too rarely. Throws if something breaks. */
export interface Script {
  readonly name: string;
  run(): void;
}

/** Only these members hear each other. */
export function together(group: Group, ...ids: string[]): void {
  group.cut.clear();
  for (const { id: a } of group.members) {
    for (const { id: b } of group.members) {
      if (a !== b && !(ids.includes(a) && ids.includes(b))) group.cut.add(`${a}>${b}`);
    }
  }
}

/** Delivers only the messages from one member to another, in their order. */
export function carry(group: Group, from: string, to: string): void {
  for (const message of group.messages.filter((m) => m.from === from && m.to === to)) {
    group.messages.splice(group.messages.indexOf(message), 1);
    group.deliver(message);
  }
}

/** The candidate is elected by the members that hear it. After that no more messages are delivered. */
export function stand(group: Group, candidate: Member): void {
  standWithout(group, candidate, undefined);
}

/** Like `stand`, while the disk of another member is busy. */
export function standWithout(group: Group, candidate: Member, busy: Member | undefined): void {
  candidate.state.electionAt = group.now;
  for (const { state } of group.members) state.heardLeaderAt = Number.NEGATIVE_INFINITY;
  candidate.tick();
  for (let turn = 0; turn < 200 && candidate.state.role !== 'leader'; turn += 1) {
    for (const member of group.members) if (member !== busy) member.sync();
    const message = group.messages.shift();
    if (message !== undefined) group.deliver(message);
    else candidate.state.electionAt = group.now;
    if (message === undefined) candidate.tick();
  }
  check(candidate.state.role === 'leader', 'script', `${candidate.id} is elected`);
}

export function led(size: number): { readonly group: Group; readonly members: readonly Member[] } {
  const group = new Group(size);
  group.elect('m1');
  return { group, members: group.members };
}

export const scripts: readonly Script[] = [
  {
    name: 'figure 8: an entry of an earlier term on a majority of disks is not committed by that',
    run() {
      const { group } = led(5);
      const [m1, m3, m5] = [group.member('m1'), group.member('m3'), group.member('m5')];
      // Term 1: three entries, each as large as a message may be, reach m2 alone.
      together(group, 'm1', 'm2');
      for (const name of ['a', 'b', 'c']) m1.propose(1, name.repeat(appendBytesMax));
      group.settle();
      m1.crash();
      // Term 2: m5 is elected by members without these entries, and nobody hears from m5 after that.
      together(group, 'm3', 'm4', 'm5');
      stand(group, m5);
      m5.sync();
      m5.crash();
      group.messages = [];
      // Term 3: m1 is back. One of its old entries reaches m3, but its entry of term 3 doesn't.
      m1.restart();
      together(group, 'm1', 'm2', 'm3', 'm4');
      stand(group, m1);
      together(group, 'm1', 'm2', 'm3');
      m1.sync();
      for (let turn = 0; turn < 200 && m3.state.durable.log.last.index < 2; turn += 1) {
        for (const member of [m1, group.member('m2'), m3]) member.sync();
        const message = group.messages.shift();
        if (message !== undefined) group.deliver(message);
        else m1.tick();
      }
      check(m3.state.durable.log.last.index === 2, 'script', 'one of the old entries is at m3');
      m3.sync();
      for (const message of group.messages.splice(0)) {
        if (message.to === 'm1') group.deliver(message);
      }
      group.check();
      m1.crash();
      group.member('m2').crash();
      group.messages = [];
      // Term 4: m5 has an entry of a newer term at that index. If the old entry had been committed, it would be lost now.
      m5.restart();
      group.cut.clear();
      stand(group, m5);
      group.pass(300);
      check(group.leader === m5, 'script', 'm5 leads again');
    },
  },
  {
    name: 'a vote is not forgotten when its giver waits for another election',
    run() {
      const group = new Group(3);
      const [m1, m2, m3] = [group.member('m1'), group.member('m2'), group.member('m3')];
      // Both stand for term 1, with the help of m3, which votes for m1.
      for (const member of [m1, m2]) {
        member.state.electionAt = group.now;
        member.tick();
        carry(group, member.id, 'm3');
        m3.sync();
        carry(group, 'm3', member.id);
        member.sync();
      }
      carry(group, 'm1', 'm3');
      m3.sync();
      carry(group, 'm3', 'm1');
      check(m1.state.role === 'leader', 'script', 'm1 leads term 1');
      // m3 does not hear of this leader, asks for votes in vain, and then m2's request arrives.
      m3.state.electionAt = group.now;
      m3.tick();
      m3.sync();
      carry(group, 'm2', 'm3');
      m3.sync();
      carry(group, 'm3', 'm2');
      group.check();
      check(m2.state.role !== 'leader', 'raft script', 'one leader in a term');
    },
  },
  {
    name: 'a sync of an entry that was cut says nothing of the one in its place',
    run() {
      const { group } = led(3);
      const [m1, m2] = [group.member('m1'), group.member('m2')];
      // m1, cut off, begins to sync an entry of term 1. m2 leads term 2 and puts its own entry at that index.
      together(group, 'm2', 'm3');
      m1.propose(1, 'old');
      const old = m1.state.durable.log.last;
      m1.syncSlowly();
      standWithout(group, m2, m1);
      group.cut.clear();
      group.now += 30;
      m2.tick();
      for (let round = 0; round < 4; round += 1) {
        for (const message of group.messages.splice(0)) {
          if (message.to === 'm1' || message.from === 'm1') group.deliver(message);
        }
      }
      check(m1.state.durable.log.termAt(old.index) === 2, 'script', 'the old entry was cut');
      m1.syncSlowly();
      check(m1.state.synced < old.index, 'raft script', 'what is not on the disk does not count', {
        synced: m1.state.synced,
        old,
      });
    },
  },
];
