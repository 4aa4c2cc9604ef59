import { numberText } from '../../base/number-text.js';

export { bytesText, numberText, roughText, spentText } from '../../base/number-text.js';

const clock = new Intl.DateTimeFormat('en-GB', {
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
});

export function clockText(at: number): string {
  return clock.format(at);
}

/** In the browser's zone, as a `datetime-local` field has it but for the T: `2026-12-28 11:00:00`. */
export function timeText(at: number | string): string {
  const date = new Date(at);
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return local.toJSON().slice(0, 19).replace('T', ' ');
}

/** The two largest units: `42 s`, `5 min 3 s`, `2 d 7 h`. */
export function durationText(milliseconds: number): string {
  const seconds = Math.round(milliseconds / 1_000);
  const parts = [
    [Math.floor(seconds / 86_400), 'd'],
    [Math.floor(seconds / 3_600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'min'],
    [seconds % 60, 's'],
  ] as const;
  const first = parts.findIndex(([count]) => count > 0);
  const shown = parts.slice(first, first + 2).filter(([count]) => count > 0);
  return shown.map(([count, unit]) => `${numberText(count)} ${unit}`).join(' ') || '0 s';
}

/** A lease id as etcdctl prints it. */
export function leaseHex(id: string): string {
  return BigInt.asIntN(64, BigInt(id))
    .toString(16)
    .replace(/\w+/, (digits) => digits.padStart(16, '0'));
}

export function countText(count: number, name: string, plural = `${name}s`): string {
  return `${numberText(count)} ${count === 1 ? name : plural}`;
}
