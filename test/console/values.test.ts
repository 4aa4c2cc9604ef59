import { equal } from 'node:assert/strict';
import * as fc from 'fast-check';
import t from 'tap';
import {
  compactJson,
  formatJson,
  indentedJson,
  lineSeparatorOf,
} from '../../src/console/model/value-text.js';
import '../support/seed.js';

t.test('formatting changes only the white space between tokens', async (t) => {
  t.equal(
    formatJson('[1234567890123456789,1.10,"\\u0041 ,"]\n'),
    '[\n  1234567890123456789,\n  1.10,\n  "\\u0041 ,"\n]\n',
  );
  t.equal(formatJson('{"a": 1 2}'), '{"a": 1 2}');
  fc.assert(
    fc.property(fc.array(fc.jsonValue()), (value) =>
      equal(formatJson(JSON.stringify(value)), JSON.stringify(value, undefined, 2)),
    ),
  );
});

t.test('JSON on one line is indented for reading, and leads back to its bytes', async (t) => {
  const text = '{"a":[1.10,"x ,\\" y"],"a":{}}\n';
  t.equal(compactJson(indentedJson(text) ?? ''), text);
  t.same(['{\n"a":1}', '{"a":', '{}'].map(indentedJson), [undefined, undefined, undefined]);
  t.equal(indentedJson('{"a": 1}'), undefined, 'a space would not come back');
  t.equal(compactJson('[1 2]'), '[1 2]');
});

t.test('CRLF separates lines only if every line ends with it', async (t) => {
  t.same(['a\r\nb', 'a\r\nb\n', 'a'].map(lineSeparatorOf), ['\r\n', '\n', '\n']);
});
