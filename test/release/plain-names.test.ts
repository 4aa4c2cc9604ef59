import { readdirSync, readFileSync } from 'node:fs';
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

t.test('our modules have no private names in the bundle', async (t) => {
  const bundle = new URL('../../program/', import.meta.url);
  // esbuild begins each module with a comment that has its path.
  const modules = readdirSync(bundle)
    .filter((name) => name.endsWith('.js'))
    .flatMap((name) => readFileSync(new URL(name, bundle), 'utf8').split(/^\/\/ /m))
    .filter((text) => text.startsWith('dist/'));
  const pathsWith = (pattern: RegExp) =>
    modules.filter((text) => pattern.test(text)).map((text) => text.split('\n', 1)[0]);
  t.ok(pathsWith(/this\.\$\w/).includes('dist/src/log/event-log.js'));
  t.same(pathsWith(/this\.#\w/), []);
});
