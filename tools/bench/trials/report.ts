/** The result of a part: printed as a table, and put into the JSON. */
export interface Found {
  readonly title: string;
  readonly header: readonly string[];
  readonly rows: readonly (readonly string[])[];
  readonly notes?: readonly string[];
  /** All results as numbers, for the JSON. */
  readonly data: unknown;
}

export function markdown({ title, header, rows, notes }: Found): string {
  return [
    `### ${title}`,
    '',
    tableLine(header),
    tableLine(header.map(() => '---')),
    ...rows.map(tableLine),
    ...(notes === undefined || notes.length === 0 ? [] : ['', ...notes]),
    '',
  ].join('\n');
}

function tableLine(cells: readonly string[]): string {
  return `| ${cells.join(' | ')} |`;
}

export function ratio(value: number | undefined): string {
  return value === undefined || Number.isNaN(value) ? '' : `${value.toFixed(2)}×`;
}

export function micros(value: number): string {
  return `${Math.round(value)} µs`;
}

export function ms(value: number): string {
  return `${value < 10 ? value.toFixed(2) : value.toFixed(0)} ms`;
}
