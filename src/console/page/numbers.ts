const whole = new Intl.NumberFormat('en');
const few = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const clock = new Intl.DateTimeFormat('en-GB', {
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
});

export function numberText(number: number | string): string {
  return whole.format(Number(number));
}

/** With three digits at most. */
export function roughText(number: number): string {
  return number >= 1_000 ? whole.format(Math.round(number)) : few.format(number);
}

export function clockText(at: number): string {
  return clock.format(at);
}

export function bytesText(bytes: number): string {
  if (bytes < 1_024) return `${bytes} ${bytes === 1 ? 'byte' : 'bytes'}`;
  return bytes < 1 << 20
    ? `${few.format(bytes / 1_024)} KiB`
    : `${few.format(bytes / (1 << 20))} MiB`;
}

export function countText(count: number, name: string, plural = `${name}s`): string {
  return `${whole.format(count)} ${count === 1 ? name : plural}`;
}
