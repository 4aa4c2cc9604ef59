import type { Command, Option } from 'commander';
import { quoted } from '../../base/shell-command.js';
import { commandAt } from '../flags/command.js';
import { wordsOf } from './words.js';

/** What may stand at the end of a line: words that are known, or keys that begin so. */
interface Wanted {
  readonly words: readonly string[];
  readonly isKey: boolean;
}

const nothing: Wanted = { words: [], isKey: false };

/** @param before the words in front of the one that is completed */
function wantedAfter(root: Command, before: readonly string[], word: string): Wanted {
  const { found: command, rest } = commandAt(root, before);
  if (command.commands.length > 0) {
    const names = command.commands.map((sub) => sub.name());
    return rest.length > 0 ? nothing : { words: names, isKey: false };
  }
  const { asking, count } = readWords(command, rest);
  if (asking !== undefined) return { words: asking.argChoices ?? [], isKey: false };
  if (word.startsWith('-')) {
    return { words: command.options.flatMap(({ long }) => long ?? []), isKey: false };
  }
  const argument = command.registeredArguments[count];
  return {
    words: argument?.argChoices ?? [],
    isKey: argument !== undefined && /^(key|prefix)$/.test(argument.name()),
  };
}

/** The flag that waits for its value, if there is one, and the number of arguments. */
function readWords(
  { options }: Command,
  words: readonly string[],
): { readonly asking: Option | undefined; readonly count: number } {
  let asking: Option | undefined;
  let count = 0;
  for (const word of words) {
    if (asking !== undefined) asking = undefined;
    else if (word.startsWith('-') && word !== '-') {
      asking = options.find(
        (option) => [option.long, option.short].includes(word) && option.required,
      );
    } else count += 1;
  }
  return { asking, count };
}

/** Keys look like paths: those below a further `/` are shown as one. */
function nextLevel(keys: readonly string[], word: string): readonly string[] {
  const shown = keys.map((key) => {
    const slash = key.indexOf('/', word.length);
    return slash < 0 ? key : key.slice(0, slash + 1);
  });
  return [...new Set(shown)];
}

/** Completes the last word of a line, as `node:readline` wants it: the words that fit, and the text that they replace. */
export async function completeLine(
  root: Command,
  line: string,
  keysLike: (prefix: string) => Promise<readonly string[]>,
): Promise<[string[], string]> {
  const { words, lastAt } = wordsOf(line);
  const typed = line.slice(lastAt);
  const word = typed === '' ? '' : (words.at(-1) ?? '');
  const wanted = wantedAfter(root, typed === '' ? words : words.slice(0, -1), word);
  const keys = wanted.isKey ? nextLevel(await keysLike(word), word) : [];
  const found = [...wanted.words, ...keys].map(quoted).filter((text) => text.startsWith(typed));
  // A key may go on, a verb or a flag is whole.
  const isWhole = found.length === 1 && keys.length === 0;
  return [isWhole ? [`${found[0]} `] : found, typed];
}
