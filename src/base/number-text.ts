/* Numbers for people, in the console and on the command line. */

export function numberText(number: number | string): string {
  return Number(number).toLocaleString('en');
}

/** With three digits at most. */
export function roughText(number: number): string {
  if (number >= 1_000) return numberText(Math.round(number));
  return number.toLocaleString('en', { maximumSignificantDigits: 3 });
}

export function bytesText(bytes: number): string {
  if (bytes < 1_024) return `${bytes} ${bytes === 1 ? 'byte' : 'bytes'}`;
  const power = Math.min(4, Math.floor(Math.log2(bytes) / 10));
  return `${roughText(bytes / 1_024 ** power)} ${' KMGT'[power]}iB`;
}

export function spentText(milliseconds: number): string {
  if (milliseconds < 1_000) return `${roughText(milliseconds)} ms`;
  return `${roughText(milliseconds / 1_000)} s`;
}
