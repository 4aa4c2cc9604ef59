import { nodeFields } from '../../src/api/status/node-row.js';
import { code, page, table } from './markdown.js';

export function nodeFieldsPage(): string {
  const rows = Object.entries(nodeFields).map(([name, { meaning }]) => [code(name), meaning]);
  return page('The fields of a node', 'src/api/status/node-row.ts', [
    'Each item of `nodes` in the [status report](../cli.md#status) has these fields. 64-bit numbers are strings, and times are in ISO 8601, UTC.\nA field is `null` if it does not apply, or if the node was not heard.',
    table(['field', 'meaning'], rows),
  ]);
}
