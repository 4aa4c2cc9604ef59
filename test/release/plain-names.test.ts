import t from 'tap';
import { withPlainNames } from '../../tools/release/plain-names.js';

const program = `
  class Base {
    #count = 1;
    static #made = 0;
    get #twice() { return 2 * this.#count; }
    #text() { return \`#count \${this.#twice} \${++Base.#made}\`; }
    base() { return this.#text() + ' this.#count ' + /.#count/.source; }
    inner() {
      const outer = this;
      return new (class extends Base { #own = 7; sum() { return this.#own + outer?.#count; } })().sum();
    }
  }
  class Child extends Base {
    #count = 10;
    child() { return this.#count; }
  }
  class Grandchild extends Child {
    #count = 100;
    all() { return [this.base(), this.inner(), this.child(), this.#count]; }
  }
  return new Grandchild().all();`;

t.test('a program does the same without its private names', async (t) => {
  const plain = withPlainNames(program);
  t.same(new Function(plain)(), ['#count 2 1 this.#count .#count', 8, 10, 100]);
  t.same(plain.match(/#\w+/g), ['#count', '#count', '#count'], 'only those in texts are left');
});

t.test('a check for a private name is refused', async (t) => {
  const code = 'class A { #a; is(it) { return #a in it && it.#a; } }';
  t.throws(() => withPlainNames(code), /`#a in it` has no plain form/);
});
