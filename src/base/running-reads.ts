/** Reads that began between two calls of `ended`. A set of their promises would keep their values until a full garbage collection. */
export interface ReadGroup {
  running: number;
  wake?: () => void;
}

/** Counts reads, so that a deletion can wait for those that may still need its data. */
export class RunningReads {
  #group: ReadGroup = { running: 0 };

  /** Pass the result to `end`. */
  begin(): ReadGroup {
    this.#group.running += 1;
    return this.#group;
  }

  end(group: ReadGroup): void {
    group.running -= 1;
    if (group.running === 0) group.wake?.();
  }

  /** Resolves when the reads that are running now have ended. Its calls must not overlap. */
  async ended(): Promise<void> {
    const group = this.#group;
    this.#group = { running: 0 };
    if (group.running > 0) await new Promise<void>((resolve) => (group.wake = resolve));
  }
}
