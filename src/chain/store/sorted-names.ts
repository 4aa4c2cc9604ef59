/* The two levels of the key index. Both keep names in order, at a cost that stays low with millions of keys. */

/** A packed name is one small integer: its start in the text, and its length in the low bits. Longer names are not packed. */
const lengthBits = 10;
const lengthMask = (1 << lengthBits) - 1;
/** A leaf is packed again when this share of its names has come or gone. */
const changedShare = 1 / 4;

/**
 * The names of one leaf. A full garbage collection visits each string, and ten million of them stop the process for half a second. So
 * a large index packs the names of each leaf into one string.
 */
export class LeafNames {
  #names: (string | number)[] = [];
  #text = '';
  #changes = 0;

  get length(): number {
    return this.#names.length;
  }

  /** The result may keep the text of the whole leaf in memory. */
  at(place: number): string {
    const name = this.#names[place] ?? '';
    if (typeof name === 'string') return name;
    const start = name >>> lengthBits;
    return this.#text.slice(start, start + (name & lengthMask));
  }

  isAt(place: number, name: string): boolean {
    return place < this.length && this.at(place) === name;
  }

  /** The place of the first name that is not below `name`. */
  search(name: string): number {
    let low = 0;
    let high = this.#names.length;
    // Keys have long prefixes. All names between two others begin with what both of these share with `name`.
    let sharedBelow = 0;
    let sharedAbove = 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const own = this.#names[middle] ?? '';
      if (typeof own === 'string') {
        if (own < name) low = middle + 1;
        else high = middle;
        continue;
      }
      const shared = this.#sharedLength(own, name, Math.min(sharedBelow, sharedAbove));
      if (shared < name.length && this.#codeAt(own, shared) < name.charCodeAt(shared)) {
        low = middle + 1;
        sharedBelow = shared;
      } else {
        high = middle;
        sharedAbove = shared;
      }
    }
    return low;
  }

  insert(place: number, name: string): void {
    this.#names.splice(place, 0, name);
    this.#changes += 1;
  }

  remove(place: number): void {
    this.#names.splice(place, 1);
    this.#changes += 1;
    if (this.#text !== '') this.packIfDue();
  }

  /** Moves the names from a place on to a new list. */
  splitOff(place: number): LeafNames {
    const rest = new LeafNames();
    rest.#names = this.#names.splice(place);
    rest.#text = this.#text;
    if (this.#text !== '') for (const half of [this, rest]) half.#pack();
    return rest;
  }

  packIfDue(): void {
    if (this.#changes > changedShare * this.length) this.#pack();
  }

  #pack(): void {
    const parts: string[] = [];
    let end = 0;
    this.#names = this.#names.map((_, place) => {
      const name = this.at(place);
      if (name.length > lengthMask) return name;
      parts.push(name);
      end += name.length;
      return ((end - name.length) << lengthBits) | name.length;
    });
    this.#text = parts.join('');
    this.#changes = 0;
  }

  #sharedLength(packed: number, name: string, atLeast: number): number {
    let at = atLeast;
    while (at < name.length && this.#codeAt(packed, at) === name.charCodeAt(at)) at += 1;
    return at;
  }

  /** -1 after the end of the name. */
  #codeAt(packed: number, at: number): number {
    return at < (packed & lengthMask) ? this.#text.charCodeAt((packed >>> lengthBits) + at) : -1;
  }
}

/**
 * The leaves in order. Each holds the names above the bound of the one before, through its own bound; the last one has no bound. Only
 * the numbers of their slots move: `splice` takes a millisecond in an array of 100,000 objects.
 */
export class LeafList<Leaf> {
  length = 1;
  #slots = new Uint32Array(1);
  /** Both by slot. */
  readonly #leaves: (Leaf | undefined)[];
  readonly #bounds: string[] = [''];
  readonly #freeSlots: number[] = [];

  constructor(first: Leaf) {
    this.#leaves = [first];
  }

  at(place: number): Leaf {
    return this.#leaves[this.#slotAt(place)] as Leaf;
  }

  boundAt(place: number): string | undefined {
    return place < this.length - 1 ? this.#bounds[this.#slotAt(place)] : undefined;
  }

  /** The place of the leaf that holds a name, or would hold it. */
  search(name: string): number {
    let low = 0;
    let high = this.length - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#bounds[this.#slotAt(middle)] ?? '') < name) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** The leaf at a place now ends at `bound`, and a new leaf behind it has the rest. */
  split(place: number, bound: string, rest: Leaf): void {
    const [left, right] = [this.#slotAt(place), this.#freeSlots.pop() ?? this.length];
    if (this.length === this.#slots.length) {
      const slots = new Uint32Array(2 * this.length);
      slots.set(this.#slots);
      this.#slots = slots;
    }
    this.#slots.copyWithin(place + 2, place + 1, this.length);
    this.#slots[place + 1] = right;
    this.length += 1;
    this.#leaves[right] = rest;
    this.#bounds[right] = this.#bounds[left] ?? '';
    // A copy, which keeps no text of a leaf in memory.
    this.#bounds[left] = Buffer.from(bound, 'latin1').toString('latin1');
  }

  /** The next leaf takes over the range, so there must be one. */
  remove(place: number): void {
    const slot = this.#slotAt(place);
    this.#slots.copyWithin(place, place + 1, this.length);
    this.length -= 1;
    this.#leaves[slot] = undefined;
    this.#bounds[slot] = '';
    this.#freeSlots.push(slot);
  }

  #slotAt(place: number): number {
    return this.#slots[place] ?? 0;
  }
}
