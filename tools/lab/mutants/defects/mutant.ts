/** One place in the source, and the text that a defect puts there. */
export interface Edit {
  /** Below src/. */
  readonly file: string;
  /** Found exactly once. */
  readonly find: string;
  readonly put: string;
}

/** A single defect that the checkers must find. Never built into the product: tools/lab/mutants patches a copy. */
export interface Mutant {
  readonly name: string;
  /** The rule or invariant that it breaks, or the known bug that it repeats. */
  readonly rule: string;
  readonly edits: readonly Edit[];
}

export const one = (
  name: string,
  rule: string,
  file: string,
  find: string,
  put: string,
): Mutant => ({
  name,
  rule,
  edits: [{ file, find, put }],
});
