import {
  type DurationSetting,
  millisecondsIn,
  type Setting,
  type SettingsOf,
  type SettingTable,
} from '../../base/settings.js';
import type { FlagSpec } from './command.js';
import { durationTo, isBareNumber, size } from './parsers.js';

/* Turns the rows of base/settings.ts into flags. */

type Hyphenated<Name> = Name extends `${infer First}${infer Rest}`
  ? `${First extends Lowercase<First> ? First : `-${Lowercase<First>}`}${Hyphenated<Rest>}`
  : '';

type SettingFlags<Table extends SettingTable> = {
  readonly [Name in keyof Table as `--${Hyphenated<Name>}`]: {
    readonly help: string;
    readonly default: SettingsOf<Table>[Name];
    readonly parse: (text: string) => SettingsOf<Table>[Name];
  };
};

const placeholders = { switch: '', size: ' <bytes>', duration: ' <duration>' } as const;

export function settingFlags<Table extends SettingTable>(
  table: Table,
  { hasHeadings = false } = {},
): SettingFlags<Table> {
  const flags = Object.entries(table).map(([name, row]): [string, FlagSpec] => {
    const flag = name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    const { help, heading, default: value, defaultText } = row;
    const shown = { ...(hasHeadings && { heading }), ...(defaultText && { defaultText }) };
    return [
      `--${flag}${placeholders[row.kind]}`,
      { help, default: value, ...shown, ...parserOf(row) },
    ];
  });
  return Object.fromEntries(flags) as SettingFlags<Table>;
}

function parserOf(row: Setting): Pick<FlagSpec, 'parse'> {
  switch (row.kind) {
    case 'switch':
      return {};
    case 'size':
      return { parse: size(0, row.bytesMax) };
    case 'duration':
      return { parse: durationParser(row) };
  }
}

function durationParser({ most, bare }: DurationSetting): (text: string) => number {
  if (bare !== 'seconds') return durationTo(millisecondsIn(most), most, bare.leastMs);
  const parse = durationTo(millisecondsIn(most), most);
  return (text) => parse(isBareNumber(text) ? `${text}s` : text);
}
