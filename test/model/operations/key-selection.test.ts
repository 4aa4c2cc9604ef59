import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import t from 'tap';
import { isBy } from '../../../src/base/author-text.js';
import { fromMapKey } from '../../../src/base/bytes.js';
import { isIn } from '../../../src/model/operations/key-range.js';
import { KeySelection } from '../../../src/model/operations/key-selection.js';
import { seed } from '../../support/seed.js';

const name = fc.string({ unit: fc.constantFrom('\0', 'a', 'b', '\xff'), maxLength: 3 });
const names = fc.array(name, { maxLength: 4 });

t.test(
  `exactly one range holds each selected key, and none another key (seed ${seed})`,
  async (t) => {
    const property = fc.property(names, names, name, (keys, prefixes, asked) => {
      const selection = new KeySelection({
        keys: keys.map(fromMapKey),
        prefixes: prefixes.map(fromMapKey),
      });
      const isSelected =
        keys.includes(asked) || prefixes.some((prefix) => asked.startsWith(prefix));
      assert.equal(selection.hasName(asked), isSelected);
      assert.equal(
        selection.ranges.filter((range) => isIn(range, asked)).length,
        Number(isSelected),
      );
      assert(!isSelected || isIn(selection.span, asked));
    });
    t.doesNotThrow(() => fc.assert(property, { numRuns: 2_000 }));
  },
);

t.test('a namespace is found by its keys alone', async (t) => {
  const shop = new KeySelection({ namespaces: ['shop'] });
  for (const [path, isIn] of Object.entries({
    'namespaces/shop': true,
    'secrets/shop/db': true,
    'services/specs/shop/web': true,
    'example.com/widgets/shop/w': true,
    'namespaces/shop-old': false,
    'secrets/shop-old/shop': false,
    'minions/shop': false,
    'example.com/shop/x': false,
    'example.com/widgets/shop': false,
    'example.com/shop/other/w': false,
  }))
    t.equal(shop.hasName(`/registry/${path}`), isIn, path);
  t.notOk(shop.hasName('/other/secrets/shop/db'));
  t.ok(
    new KeySelection({ namespaces: ['shop'], etcdPrefix: 'other/' }).hasName(
      '/other/secrets/shop/db',
    ),
  );
});

t.test('an author is selected by name, by address, and as the tools print it', async (t) => {
  const author = { user: 'bob', address: '10.0.0.22', certificate: 'app', via: '10.0.0.2' };
  const printed = 'bob at 10.0.0.22 with certificate app via 10.0.0.2';
  for (const by of ['bob', '10.0.0.22', 'bob at 10.0.0.22', printed]) t.ok(isBy(author, by), by);
  for (const by of ['app', '10.0.0.2', 'bob at 10.0.0.2', 'ann at 10.0.0.22', ''])
    t.notOk(isBy(author, by), by);
});
