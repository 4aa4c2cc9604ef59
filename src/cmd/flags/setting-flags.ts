import {
  type DurationSetting,
  millisecondsIn,
  type Setting,
  type SettingTable,
  type SwitchSetting,
} from '../../base/settings.js';
import type { FlagSpec } from './command.js';
import { durationTo, isBareNumber, part, size, wholeNumber } from './parsers.js';

/* Turns the rows of base/settings.ts into flags. */

type Hyphenated<Name> = Name extends `${infer First}${infer Rest}`
  ? `${First extends Lowercase<First> ? First : `-${Lowercase<First>}`}${Hyphenated<Rest>}`
  : '';

type SettingFlags<Table extends SettingTable> = {
  readonly [Name in keyof Table as `--${Hyphenated<Name>}`]: {
    readonly help: string;
    readonly parse: (text: string) => Table[Name] extends SwitchSetting ? boolean : number;
  } & Pick<Table[Name], keyof Table[Name] & 'default'>;
};

export function settingFlags<Table extends SettingTable>(
  table: Table,
  { hasHeadings = false } = {},
): SettingFlags<Table> {
  const flags = Object.entries(table).map(([name, row]): [string, FlagSpec] => {
    const flag = name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    const { help, heading, default: value, defaultText } = row;
    const shown = { ...(hasHeadings && { heading }), ...(defaultText && { defaultText }) };
    return [
      row.kind === 'switch' ? `--${flag}` : `--${flag} <${row.kind}>`,
      { help, default: value, ...shown, ...parserOf(row) },
    ];
  });
  return Object.fromEntries(flags) as SettingFlags<Table>;
}

function parserOf(row: Setting): Pick<FlagSpec, 'parse'> {
  switch (row.kind) {
    case 'switch':
      return {};
    case 'bytes':
      return { parse: size(...row.range) };
    case 'count':
      return { parse: wholeNumber(...row.range) };
    case 'part':
      return { parse: part(row.range[0], row.range[1] ?? 1) };
    case 'duration':
    case 'time':
      return { parse: durationParser(row) };
  }
}

function durationParser({ most, bare }: DurationSetting): (text: string) => number {
  if (bare !== 'seconds') return durationTo(millisecondsIn(most), most, bare.leastMs);
  const parse = durationTo(millisecondsIn(most), most);
  return (text) => parse(isBareNumber(text) ? `${text}s` : text);
}
