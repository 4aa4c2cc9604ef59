import stringWidth from 'fast-string-width';

/** The text on one line and without control characters, which could steer a terminal: keys, names and errors come from outside. */
export function plain(text: string): string {
  return text.replace(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]+/gu, ' ');
}

const controls = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

/** Control characters written as in JSON, such as \u001b. JSON stays valid, and means the same. */
export function escaped(text: string): string {
  return text.replace(controls, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** For a terminal, control characters other than line breaks and tabs are escaped. A pipe or a file gets the text unchanged. */
export function textFor({ isTTY }: { readonly isTTY?: boolean }, text: string): string {
  return isTTY === true ? text.replace(/[^\n\t]+/g, escaped) : text;
}

/** Columns that a text takes in a terminal: East Asian characters take two, combining marks none. */
export function columnsIn(text: string): number {
  return stringWidth(text);
}

/** The text, cut or filled up to exactly `width` columns. */
export function padded(text: string, width: number): string {
  const fits = cut(text, width);
  return fits + ' '.repeat(width - columnsIn(fits));
}

/** The text in at most `width` columns; `…` stands for the omitted rest. */
export function cut(text: string, width: number): string {
  if (columnsIn(text) <= width) return text;
  let kept = '';
  let columns = 0;
  for (const char of text) {
    columns += columnsIn(char);
    if (columns > width - 1) break;
    kept += char;
  }
  return `${kept}…`;
}

let clearLine: (() => void) | undefined;

/** A progress bar occupies the last line of the terminal, and gives it up for the next message. */
export function beforeNextMessage(clear: () => void): void {
  clearLine = clear;
}

/** Writes a message for people. If the message can't be written, e.g. to a file on a full disk, it is lost: this never ends the process. */
export function say(text: string): void {
  if (process.stderr.listenerCount('error') === 0) process.stderr.on('error', () => undefined);
  clearLine?.();
  clearLine = undefined;
  process.stderr.write(`${textFor(process.stderr, text)}\n`);
}
