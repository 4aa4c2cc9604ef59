/** Above this number, every second mark is dropped, which only overstates the lag. */
const marksMax = 1_024;

/** When the entries were committed that the archive can't restore yet. Times are monotonic milliseconds. */
export class Backlog {
  /** The entries from `first` on were committed at `since` or later. Oldest first. */
  #marks: { readonly first: number; readonly since: number }[];
  #committed: number;

  /** Until the archive is listed, even the empty state counts as missing. */
  constructor(committed: number, now: number) {
    this.#committed = committed;
    this.#marks = [{ first: 0, since: now }];
  }

  commit(through: number, now: number): void {
    if (through <= this.#committed) return;
    this.#marks.push({ first: this.#committed + 1, since: now });
    this.#committed = through;
    if (this.#marks.length > marksMax) this.#marks = this.#marks.filter((_, at) => at % 2 === 0);
  }

  /** An entry of this time is missing. It may be from before this backlog began. */
  inherit(since: number): void {
    if (this.#marks[0]?.first === 0 && since < this.#marks[0].since)
      this.#marks[0] = { first: 0, since };
  }

  /** The age of the oldest entry after `restorable`; 0 if there is none. */
  lagMs(restorable: number, now: number): number {
    // The last mark stays, because a listing may show that the archive has lost objects.
    while ((this.#marks[1]?.first ?? Infinity) <= restorable + 1) this.#marks.shift();
    if (restorable >= this.#committed) return 0;
    return Math.max(0, now - (this.#marks[0]?.since ?? now));
  }
}
