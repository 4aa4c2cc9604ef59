import { authorText } from '../../base/author-text.js';
import { toBase64 } from '../../base/bytes.js';
import { holdsSecret } from '../../base/kubernetes-object.js';
import { textOrHex } from '../../base/output-text.js';
import { counted } from '../../base/progress.js';
import { escaped, say } from '../../base/terminal-text.js';
import { type LastChange, type LastChanges, summaryOf } from '../../copy/undo/authors.js';
import { differenceOf } from '../../copy/undo/difference.js';
import type { Plan, Step } from '../../copy/undo/undo.js';
import { printPaced } from '../terminal/output.js';
import type { ClientFlags } from './client-command.js';

type Format = Pick<ClientFlags, 'output'> & { readonly showSecrets?: boolean | undefined };

/** A preview shows the authors and values of this many keys. */
const differencesMax = 200;

/** Prints the steps of an undo. A script reads one key from each line, so outside a terminal the details go to stderr. */
export class Preview {
  readonly #format: Format;
  readonly #changes: LastChanges | undefined;
  /** Of the keys that are written. */
  readonly #undone: LastChange[] = [];

  constructor(format: Format, changes: LastChanges | undefined) {
    this.#format = format;
    this.#changes = changes;
  }

  async step(step: Step, { writes }: Plan): Promise<void> {
    const { action, key, value, present } = step;
    const last = this.#changes?.of(step);
    if (last !== undefined && action !== 'skip') this.#undone.push(last);
    if (this.#format.output === 'json') {
      const isHidden = !this.#format.showSecrets && [value, present].some(holdsSecret);
      const values = isHidden
        ? { hidden: true }
        : { value: value && toBase64(value), present: present && toBase64(present) };
      return printPaced(
        JSON.stringify({ action, key: toBase64(key), ...values, ...fieldsOf(last) }),
      );
    }
    await printPaced(lineOf(action, key, this.#format));
    if (action === 'skip' || writes > differencesMax + 1) return;
    if (writes > differencesMax) return printDetails(['(--output json has the further values)']);
    await printDetails([
      ...(last === undefined ? [] : [changeText(last)]),
      ...(step.losesLease ? ['it loses its lease'] : []),
      ...differenceOf(step, this.#format),
    ]);
  }

  /** Lists the keys that `--by` leaves alone. Resolves with the end of the summary. */
  async end(isShown: boolean): Promise<string> {
    const kept = this.#changes?.overwritten() ?? [];
    for (const [at, { key, last }] of isShown ? kept.entries() : []) {
      if (this.#format.output === 'json') {
        await printPaced(JSON.stringify({ action: 'keep', key: toBase64(key), ...fieldsOf(last) }));
        continue;
      }
      await printPaced(lineOf('keep', key, this.#format));
      if (at < differencesMax) await printDetails([changeText(last)]);
    }
    if (this.#undone.length > differencesMax)
      say(escaped(`the last changes of these keys are by ${summaryOf(this.#undone)}`));
    return kept.length === 0
      ? ''
      : `; ${counted(kept.length)} kept because of a later change by others`;
  }
}

export function lineOf(action: string, key: Uint8Array, { output }: Format): string {
  if (output === 'json') return JSON.stringify({ action, key: toBase64(key) });
  return `${action.padEnd(6)}  ${escaped(textOrHex(key))}`;
}

async function printDetails(lines: readonly string[]): Promise<void> {
  for (const line of lines)
    await (process.stdout.isTTY ? printPaced : say)(`        ${escaped(line)}`);
}

function fieldsOf(last: LastChange | undefined): object {
  if (last === undefined) return {};
  const { revision, time = 0, author } = last;
  return { revision: `${revision}`, time: new Date(time).toJSON(), author };
}

/** Such as "deleted by bob at 10.0.0.22 in revision 33, 2026-11-23T10:00:00.000Z". */
function changeText({ deleted, author, revision, time = 0 }: LastChange): string {
  const by =
    author === undefined
      ? ''
      : author.reason === undefined
        ? ` by ${authorText(author)}`
        : ` (${authorText(author)})`;
  return `${deleted ? 'deleted' : 'written'}${by} in revision ${revision}, ${new Date(time).toJSON()}`;
}
