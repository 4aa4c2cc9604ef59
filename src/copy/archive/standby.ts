import { KeychainError } from '../../base/errors.js';
import type { ArchiveProgressResponse } from '../../gen/keychaindb/v1/archive.js';
import type { Member } from '../../gen/keychaindb/v1/coordinator.js';
import type { Archive } from './archive.js';
import { markerOf, timelineOf } from './layout.js';
import { Loops } from './loops.js';
import type { ShippingParts } from './shipping.js';
import { noKeys } from './timeline.js';

/** Between two questions to the shipper while this node has commits that the archive lacks. */
const askMs = 500;

/** R37: any node may be the next shipper. So it follows how far the archive is, and checks that it can read what the shipper writes. */
export class Standby {
  readonly loops: Loops;
  /** The shipper's last answer. */
  progress: ArchiveProgressResponse | undefined;
  readonly #parts: ShippingParts;
  readonly #archive: Archive;
  readonly #ask: (member: Member) => Promise<ArchiveProgressResponse | undefined>;
  #askedAt = Number.NEGATIVE_INFINITY;
  /** Of the last checks, since one has succeeded. */
  #failures = { count: 0, message: '' };

  /** @param ask resolves with undefined if the member does not answer */
  constructor(
    parts: ShippingParts,
    ask: (member: Member) => Promise<ArchiveProgressResponse | undefined>,
  ) {
    this.#parts = parts;
    this.#ask = ask;
    this.loops = new Loops(parts.clock, parts.failed);
    this.#archive = parts.archive.with({ tries: 1, signal: this.loops.signal });
    this.loops.start('progress', () => this.#follow());
    this.loops.start('check', () => this.#check());
  }

  /** As in `ArchiveVitals`. One failure may be a lost request, or an object that has just expired. */
  get unreadable(): string | undefined {
    return this.#failures.count > 1 && this.#shipper ? this.#failures.message : undefined;
  }

  /** Undefined if this node is the shipper, or none can be asked. */
  get #shipper(): Member | undefined {
    const { roster, node } = this.#parts;
    const { shipper } = roster;
    return shipper?.id === node.state.self.id ? undefined : shipper;
  }

  async #follow(): Promise<void> {
    const { node, limits, roster } = this.#parts;
    const { loops } = this;
    await loops.until(() => {
      const { archived, newestObject } = this.progress ?? {};
      const isBehind = (archived?.index ?? -1) < node.state.ledger.watermark.index || !newestObject;
      const isUrgent = isBehind || this.#failures.count > 0;
      return (
        loops.now - this.#askedAt >= (isUrgent ? askMs : limits.readBackMs) &&
        this.#shipper !== undefined
      );
    });
    this.#askedAt = loops.now;
    // A stop does not wait for a silent shipper.
    let answer: { readonly progress: ArchiveProgressResponse | undefined } | undefined;
    const asked = this.#shipper;
    void Promise.resolve(asked && this.#ask(asked)).then((progress) => {
      answer = { progress };
    });
    await loops.until(() => answer !== undefined);
    if (asked && answer?.progress?.hasArchive === false) return roster.noteWithoutArchive(asked);
    this.progress = answer?.progress ?? this.progress;
    await this.#remember({ isHere: false });
  }

  /** Servers may mount one archive at different paths. @param isHere this node has found it at its own */
  async #remember({ isHere }: { readonly isHere: boolean }): Promise<void> {
    const { memory, archive } = this.#parts;
    const keepsUrl = isHere || (await memory.own())?.url === archive.url;
    const use = this.progress?.use;
    if (use !== undefined && this.#shipper)
      memory.remember(keepsUrl ? { ...use, url: archive.url } : use);
  }

  async #check(): Promise<void> {
    const { node, limits, archive } = this.#parts;
    await this.loops.until(() => Boolean(this.progress?.newestObject && this.#shipper));
    const { seen } = node.state;
    const name = this.progress?.newestObject;
    if (seen === undefined || !name) return;
    try {
      await this.#archive.get(markerOf(timelineOf(seen)), noKeys);
      await this.#archive.check(name);
      this.#failures = { count: 0, message: '' };
      await this.#remember({ isHere: true });
    } catch (error) {
      const { message, metadata } = KeychainError.from(error);
      const absent = `${archive.url} lacks what another server has written: all servers must share one folder or bucket. Check --archive and its mount`;
      this.#failures = {
        count: this.#failures.count + 1,
        message: metadata['deleted'] ? absent : message,
      };
    }
    await this.loops.pause(limits.readBackMs / (this.#failures.count > 0 ? 10 : 1));
  }
}
