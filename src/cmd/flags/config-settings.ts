import type { Option } from 'commander';
import * as Type from 'typebox';
import { parseDocument, type YAMLError } from 'yaml';
import { KeychainError } from '../../base/errors.js';
import { checked, parseJson } from '../../base/json-input.js';
import { isSwitch } from './flag-input.js';

/* The syntax and the schema of the config file. Loaded only if there is such a file. All errors are BAD_REQUEST. */

export type Setting = boolean | number | string | readonly string[];

const ofSwitch = Type.Union([Type.Boolean(), Type.String(), Type.Number()]);
const ofValue = Type.Union([Type.String(), Type.Number(), Type.Array(Type.String())]);

/** The name of the file decides between JSON and YAML; if it does not, an opening brace means JSON. */
export function parseConfig(text: string, file: string): Readonly<Record<string, unknown>> {
  const isJson = /\.json$/i.test(file) || (!/\.ya?ml$/i.test(file) && /^\s*\{/.test(text));
  const content = isJson && text.trim() !== '' ? parseJson(text) : parseYaml(text);
  // A template that has failed leaves such a file, and the defaults may name another data directory.
  if (content === null) throw new KeychainError('BAD_REQUEST', 'it is empty, or has only comments');
  if (typeof content === 'object' && !Array.isArray(content)) return { ...content };
  const example = isJson ? '{"name": "value"}' : '"name: value"';
  throw new KeychainError('BAD_REQUEST', `it must have keys with values, as in ${example}`);
}

/** Scalars stay text, as on the command line: the id 007 does not become 7. */
function parseYaml(text: string): unknown {
  const document = parseDocument(text, { schema: 'failsafe', customTags: ['null'], merge: true });
  const [error] = [...document.errors, ...document.warnings];
  if (error === undefined) return document.toJS();
  throw notYaml(error);
}

export function notYaml({ code, message, linePos }: YAMLError): KeychainError {
  // The first line names line and column. The others quote the file, which may hold a password.
  const why =
    code === 'MULTIPLE_DOCS'
      ? `a second document begins at line ${linePos?.[0].line}: remove its ---`
      : `it is not YAML: ${message.split(/:?\n/, 1)}`;
  return new KeychainError('BAD_REQUEST', why);
}

/** The values of these options, under their names without dashes. */
export function settingsOf(
  options: readonly Option[],
  values: Readonly<Record<string, unknown>>,
): Readonly<Record<string, Setting | undefined>> {
  const empty = options.find(({ long = '' }) => values[long.slice(2)] === null);
  if (empty !== undefined) {
    const message = `${empty.long?.slice(2)}: it is empty: give it a value, or remove the key`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  const fields = options.map((option) => {
    const schema = Type.Optional(isSwitch(option) ? ofSwitch : ofValue);
    return [option.long?.slice(2) ?? '', schema] as const;
  });
  const schema = Type.Object(Object.fromEntries(fields), { additionalProperties: false });
  return checked(schema, values, { member: 'setting' });
}
