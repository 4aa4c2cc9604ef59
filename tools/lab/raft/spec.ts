import type { LogBlock } from '../../../src/log/event-log.js';
import { groupIn, isAlone, isMajority, isVoter } from '../../../src/raft/group.js';
import type { DurableState, RaftState } from '../../../src/raft/state.js';
import { check } from '../base/check.js';

/** A member as it is seen from outside after a step. */
export interface Seen {
  readonly id: string;
  /** The state of the running process; undefined while it is down. */
  readonly state: RaftState | undefined;
  /** The state that a restart would find on the disk; undefined if the disk can't be seen. */
  readonly disk: (() => DurableState) | undefined;
}

interface Entry {
  readonly term: number;
  readonly checksum: number;
}

interface Committed extends Entry {
  /** The term of the first member that knew of the commit: this is always the leader that committed the entry. */
  readonly in: number;
}

interface Known {
  state: RaftState;
  /** The member's log as it was compared last, by index. */
  log: LogBlock[];
  term: number;
  commit: number;
  ledTerm: number;
}

/**
 * The state invariants of the TLA+ specification of Raft (Ongaro's thesis, appendix B; Ongaro & Ousterhout 2014,
 * figure 3), and rules for a leader's knowledge of its followers and for changes of the group. Call `check` after every
 * step: this class remembers earlier states and compares them.
 */
export class RaftSpec {
  /** The committed entries, by index − 1. */
  readonly committed: Committed[] = [];
  /** The leader of each term. */
  readonly #leaders = new Map<number, string>();
  /** The candidate that got the vote, by member and term. */
  readonly #votes = new Map<string, string>();
  /** The content of every entry that was ever in a log, and the term of the entry before it. */
  readonly #entries = new Map<string, { readonly checksum: number; readonly before: number }>();
  readonly #known = new Map<string, Known>();
  /** Members with disks that have lost synced data. */
  readonly #lost = new Set<string>();

  /** @param stepped the members that may have changed since the last call */
  check(members: readonly Seen[], stepped = members): void {
    for (const seen of stepped) {
      if (seen.state === undefined) {
        this.#known.delete(seen.id);
        continue;
      }
      const known = this.#knownOf(seen.id, seen.state);
      this.#monotone(seen.id, known);
      if (seen.disk !== undefined) this.#votesOnce(seen.id, seen.disk());
      this.#logMatching(seen.id, known, members);
      this.#stateMachineSafety(seen, known, members);
      if (seen.state.role === 'leader') this.#leader(seen.id, known, members);
    }
  }

  /** The member's disk is gone, with its votes. A lost vote that does harm still shows: a term then has two leaders. */
  lost(id: string): void {
    this.#lost.add(id);
    for (const key of [...this.#votes.keys()]) {
      if (key.startsWith(`${id} `)) this.#votes.delete(key);
    }
  }

  hasLost(id: string): boolean {
    return this.#lost.has(id);
  }

  #knownOf(id: string, state: RaftState): Known {
    const known = this.#known.get(id);
    if (known?.state === state) return known;
    const fresh = { state, log: [], term: 0, commit: 0, ledTerm: -1 };
    this.#known.set(id, fresh);
    return fresh;
  }

  /** MonotonicTerm, MonotonicCommitIndex: neither goes back while a process runs. */
  #monotone(id: string, known: Known): void {
    const { durable, commit } = known.state;
    check(durable.term >= known.term, 'raft: monotonic term', 'a term never goes back', {
      id,
      term: durable.term,
      known: known.term,
    });
    check(commit >= known.commit, 'raft: monotonic commit', 'a commit never goes back', {
      id,
      commit,
      known: known.commit,
    });
    known.term = durable.term;
    known.commit = commit;
  }

  /** §5.2: each member votes for at most one candidate in a term, even across restarts. So the disk is checked. */
  #votesOnce(id: string, { term, vote }: DurableState): void {
    if (vote === '') return;
    const key = `${id} ${term}`;
    const before = this.#votes.get(key);
    check(before === undefined || before === vote, 'raft: one vote', 'one vote a term', {
      id,
      term,
      vote,
      before,
    });
    this.#votes.set(key, vote);
  }

  /** LogMatching: entries of one index and term are the same, and so are all before them. */
  #logMatching(id: string, known: Known, members: readonly Seen[]): void {
    const { log } = known.state.durable;
    for (let { index } = log.last; index > log.base.index; index -= 1) {
      const [block] = log.between(index, index);
      // Blocks never change: the log was compared before from here down.
      if (block === undefined || known.log[index] === block) break;
      known.log[index] = block;
      const key = `${block.end.generation} ${index}`;
      const entry = {
        checksum: block.entries[0]?.checksum ?? 0,
        before: block.previous.generation,
      };
      const other = this.#entries.get(key);
      check(
        other === undefined || (other.checksum === entry.checksum && other.before === entry.before),
        'raft: log matching',
        'entries of one index and term are the same',
        { id, index, entry, other },
      );
      this.#entries.set(key, entry);
      check(
        block.end.generation >= block.previous.generation,
        'raft: monotonic log',
        'terms never go back in a log',
        { id, index },
      );
      this.#oneChange(id, known.state, block);
      this.#loneVoterFirst(id, known.state, block, members);
    }
  }

  /** Thesis §4.1: one voter more or less, so that majorities of the old and the new group overlap. */
  #oneChange(id: string, { durable }: RaftState, block: LogBlock): void {
    const after = groupIn(block);
    if (after === undefined) return;
    const former = durable.groups.findLast(({ index }) => index < block.end.index);
    // A member that a sponsor refills begins with the group of that time, which does not precede the first entry.
    const before = durable.sponsor !== undefined && former?.index === 0 ? undefined : former?.group;
    // A member that joins knows of no group before the first one in the log.
    if (before === undefined || before.members.length === 0) return;
    const ids = new Set([...before.members, ...after.members].map((m) => m.id));
    const changed = [...ids].filter((other) => isVoter(before, other) !== isVoter(after, other));
    check(changed.length <= 1, 'raft: one change', 'one voter more or less', { id, changed });
  }

  /** lone-voter.ts: no other log has the promotion of a second voter before the disk of the first has it. */
  #loneVoterFirst(id: string, state: RaftState, block: LogBlock, members: readonly Seen[]): void {
    const { index, generation } = block.end;
    const after = groupIn(block);
    const before = state.durable.groups.findLast((each) => each.index < index)?.group;
    if (after === undefined || before === undefined) return;
    const lone = members.find((m) => m.id !== id && isAlone(before, m.id) && !isAlone(after, m.id));
    const log = lone === undefined || this.#lost.has(lone.id) ? undefined : lone.disk?.().log;
    check(
      log === undefined || log.base.index >= index || log.termAt(index) === generation,
      'raft: lone voter',
      'a lone voter sends a promotion only from its disk',
      { id, index, lone: lone?.id },
    );
  }

  /** StateMachineSafety: one entry is committed at an index. CommittedIsDurable: the entry is on a majority of disks. */
  #stateMachineSafety(seen: Seen, known: Known, members: readonly Seen[]): void {
    const { state } = known;
    const { log, term } = state.durable;
    const from = Math.max(log.first, Math.min(known.log.length, this.committed.length + 1));
    for (let index = Math.min(from, state.commit); index <= state.commit; index += 1) {
      const [block] = index < log.first ? [] : log.between(index, index);
      if (block === undefined) continue;
      const checksum = block.entries[0]?.checksum ?? 0;
      const entry = { term: block.end.generation, checksum, in: term };
      const other = this.committed[index - 1];
      check(
        other === undefined || (other.term === entry.term && other.checksum === checksum),
        'raft: state machine safety',
        'one entry is committed at an index',
        { id: seen.id, index, other, entry },
      );
      if (other !== undefined) continue;
      this.committed[index - 1] = entry;
      if (state.role === 'leader') this.#durable(state, index, entry, members);
    }
  }

  #durable(state: RaftState, index: number, entry: Entry, members: readonly Seen[]): void {
    if (members.some(({ disk }) => disk === undefined)) return;
    // The step that committed the entry may have changed the group afterwards.
    const groups = state.durable.groups.filter(
      (_, i, all) => (all[i + 1]?.index ?? index + 1) > index,
    );
    const holds = (id: string): boolean => {
      const durable = members.find((m) => m.id === id)?.disk?.();
      if (durable === undefined) return false;
      return durable.log.base.index >= index || durable.log.termAt(index) === entry.term;
    };
    const isDurable = groups.some(({ group }) => isMajority(group, holds));
    check(isDurable, 'raft: committed is durable', 'on a majority of disks', {
      index,
      entry,
      holders: members.filter(({ id }) => holds(id)).map(({ id }) => id),
    });
  }

  #leader(id: string, known: Known, members: readonly Seen[]): void {
    const { state } = known;
    const { term, log } = state.durable;
    const other = this.#leaders.get(term);
    check(other === undefined || other === id, 'raft: election safety', 'one leader a term', {
      term,
      leaders: [other, id],
    });
    this.#leaders.set(term, id);
    this.#followers(id, state, members);
    if (known.ledTerm === term) return;
    known.ledTerm = term;
    // LeaderCompleteness: a leader has all entries that were committed in earlier terms. Entries of later terms don't count: a
    // leader that is elected late in an older term can do nothing any more.
    for (let index = log.first; index <= this.committed.length; index += 1) {
      const entry = this.committed[index - 1];
      if (entry === undefined || entry.in > term) continue;
      check(
        log.termAt(index) === entry.term,
        'raft: leader completeness',
        'a leader has all that is committed',
        { id, term, index, entry, found: log.termAt(index) },
      );
    }
  }

  /** Followers have on their disks all that the leader counts on. */
  #followers(id: string, { progress, durable }: RaftState, members: readonly Seen[]): void {
    for (const [peer, { match }] of progress) {
      const disk = members.find((m) => m.id === peer)?.disk?.();
      if (this.#lost.has(peer)) continue;
      if (disk === undefined || match < disk.log.base.index || match < durable.log.base.index) {
        continue;
      }
      check(
        disk.term > durable.term || disk.log.termAt(match) === durable.log.termAt(match),
        'raft: match',
        'a follower has what its leader counts',
        { leader: id, peer, match, last: disk.log.last },
      );
    }
  }
}
