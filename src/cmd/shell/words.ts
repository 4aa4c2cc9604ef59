/** Words of a command as a POSIX shell reads them: quotes and backslashes, but no variables and no patterns. */
export interface Words {
  readonly words: readonly string[];
  /** Where the last word begins in the line; the end of the line if a new word may begin there. */
  readonly lastAt: number;
  /** A quote is open, or the line ends with a backslash. */
  readonly isOpen: boolean;
}

export function wordsOf(line: string): Words {
  const words: string[] = [];
  let word: string | undefined;
  let lastAt = line.length;
  let quote = '';
  let isEscaped = false;
  for (let at = 0; at < line.length; at += 1) {
    const letter = line[at] ?? '';
    if (!isEscaped && quote === '' && /\s/.test(letter)) {
      if (word !== undefined) words.push(word);
      word = undefined;
      continue;
    }
    if (word === undefined) lastAt = at;
    word ??= '';
    if (isEscaped) {
      // A backslash at the end of a line joins it with the next one.
      // Between double quotes a backslash stands for itself, unless it protects one of these.
      const isKept = quote === '"' && !/["\\\n]/.test(letter);
      word += letter === '\n' ? '' : `${isKept ? '\\' : ''}${letter}`;
      isEscaped = false;
    } else if (letter === '\\' && quote !== "'") isEscaped = true;
    else if (letter === quote) quote = '';
    else if (quote === '' && /["']/.test(letter)) quote = letter;
    else word += letter;
  }
  if (word === undefined) return { words, lastAt: line.length, isOpen: false };
  return { words: [...words, word], lastAt, isOpen: quote !== '' || isEscaped };
}
