/* Commands that messages offer for copying. Ids, addresses and paths come from users, so every word is quoted here. */

/** The word as it must be typed in a POSIX shell. */
export function quoted(word: string): string {
  return /^[\w./:@%+=,-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** A command of this program. Operands follow `--` if one of them begins with a dash, as the valid id `-h` does. */
export function commandLine(words: readonly string[], operands: readonly string[] = []): string {
  const end = operands.some((operand) => operand.startsWith('-')) ? ['--'] : [];
  return ['keychaindb', ...words, ...end, ...operands].map(quoted).join(' ');
}

/** The words of a flag. A separate value that begins with a dash could be read as another flag. */
export function option(name: string, value: string): readonly string[] {
  return value.startsWith('-') ? [`${name}=${value}`] : [name, value];
}
