import t from 'tap';
import { AddressBook, slowLookupMs } from '../../src/rpc/address-book.js';
import { ManualClock, settled } from '../support/manual-clock.js';
import { view } from '../support/views.js';

const notFound = new Error('no such name');

/** A name server that answers when the test says so. `dial` notes its results in `got`. */
function nameServer() {
  const clock = new ManualClock();
  const book = new AddressBook(clock);
  const lookups: { answer(found: string[]): void; fail(error: Error): void }[] = [];
  const resolve = () => new Promise<string[]>((answer, fail) => lookups.push({ answer, fail }));
  const got: string[] = [];
  const dial = (name = 'a'): void =>
    void book.lookup(name, resolve).then(
      (ips) => got.push(ips.join()),
      () => got.push('none'),
    );
  const end = (result: string | Error): Promise<void> => {
    if (result instanceof Error) lookups.at(-1)?.fail(result);
    else lookups.at(-1)?.answer([result]);
    return settled();
  };
  const lookUp = async (result: string | Error, name = 'a') => {
    dial(name);
    await end(result);
    return got.at(-1);
  };
  return { clock, book, lookups, got, dial, end, lookUp };
}

t.test('a lookup that fails gives the address that worked, and then the last answer', async (t) => {
  const { clock, book, lookUp } = nameServer();
  t.equal(await lookUp(notFound), 'none');
  t.equal(await lookUp('old'), 'old');
  t.equal(await lookUp(notFound), 'old');
  book.dialed('a:1', 'old', true);
  t.equal(await lookUp('new'), 'new', 'an answer in time counts alone');
  t.equal(await lookUp(notFound), 'old,new');
  book.dialed('a:1', 'new', false);
  t.equal(await lookUp(notFound), 'old,new');
  book.dialed('a:1', 'old', false);
  t.equal(await lookUp(notFound), 'new', 'another process has the old address');
  t.equal(await lookUp(notFound, 'b'), 'none');
  t.equal(clock.timers, 0);
});

t.test('a slow lookup delays one dial, and its late answer serves the next', async (t) => {
  const { clock, lookups, got, dial, end } = nameServer();
  dial();
  await clock.pass(10 * slowLookupMs);
  t.same(got, [], 'the first lookup has nothing to fall back on');
  await end('old');
  dial();
  await clock.pass(slowLookupMs - 1);
  t.same(got, ['old']);
  await clock.pass(1);
  dial();
  await settled();
  t.same(got, ['old', 'old', 'old']);
  t.equal(lookups.length, 2);
  await end('new');
  dial();
  await clock.pass(slowLookupMs);
  t.equal(got.at(-1), 'new');
});

t.test('only a change of a working address is stored', async (t) => {
  const { book } = nameServer();
  const stored: object[] = [];
  book.whenChanged(() => stored.push(book.working));
  book.dialed('a:1', 'first', true);
  book.dialed('a:2', 'first', true);
  book.dialed('192.0.2.1:1', '192.0.2.1', true);
  book.restore({ a: 'older', b: 'older' });
  book.dialed('b:1', 'newer', true);
  t.same(stored, [{ a: 'first' }, { a: 'first', b: 'newer' }]);
});

t.test('an answer is wrong if the address belongs to another id', async (t) => {
  const { book } = nameServer();
  const meant = (dialed: string, id?: string, address?: string) =>
    book.meantInstead(dialed, { id, address });
  book.expect([{ id: 's1', address: 'a:1' }]);
  book.met({ id: 'c1', address: 'c:1' });
  t.equal(meant('a:1', 's2', 'b:1'), 's1');
  t.equal(meant('a:1', 's2'), 's1', 'a release before 0.4.0 names no address');
  t.equal(meant('c:1', 'c2', 'd:1'), 'c1', 'a separate coordinator is in no view');
  t.equal(meant('a:1', 's1', 'b:1'), undefined, 's1 has moved, and its old name still works');
  t.equal(meant('a:1', 's2', 'a:1'), undefined, 'an operator has given the address to s2');
  t.equal(meant('alias:1', 's2', 'b:1'), undefined);
  t.equal(meant('a:1'), undefined);
  book.expect([]);
  t.equal(meant('a:1', 's2', 'b:1'), undefined, 's1 was removed');
});

t.test('callers cannot make the book grow without bound', async (t) => {
  const { book } = nameServer();
  for (let n = 0; n < 1_000; n += 1) book.met({ id: 'x', address: `host-${n}:1` });
  t.equal(book.meantInstead('host-0:1', { id: 'y', address: 'y:1' }), undefined);
  t.equal(book.meantInstead('host-999:1', { id: 'y', address: 'y:1' }), 'x');
});

t.test('no coordinator answers for another, even if neither was met yet', async (t) => {
  const book = new AddressBook(new ManualClock());
  const first = { id: 'c1', address: 'c1:1' };
  t.equal(book.meantInstead('c2:1', first), undefined, 'it may be an alias');
  book.expectCoordinators(['c1:1', 'c2:1']);
  t.equal(book.meantInstead('c2:1', first), 'another coordinator');
  t.equal(book.meantInstead('alias:1', first), undefined);
  t.equal(book.meantInstead('c2:1', { id: 'c1', address: 'c2:1' }), undefined, 'it has moved');
});

t.test('K3: an address of the flags counts only while the view does not list its id', async (t) => {
  const book = new AddressBook(new ManualClock());
  const flags = new Map([
    ['a', 'former:1'],
    ['late', 'late:1'],
  ]);
  book.list(flags, [...flags.values()]);
  book.knowGroup(['former:1']);
  book.expectCoordinators(['replayed:1']);
  t.ok(book.placed.has('former:1'));
  const moved = { ...view(2, 'a'), ofServers: true };
  book.know(moved);
  t.same([...book.placed], [moved.members[0]?.address, 'late:1']);
});

t.test('K3: a list that has moved this server counts until the view has followed', async (t) => {
  const book = new AddressBook(new ManualClock());
  const own = { id: 'a', address: 'new-a:1' };
  const flags = new Map([
    ['a', own.address],
    ['b', 'new-b:1'],
  ]);
  const before = { ...view(2, 'a b'), ofServers: true };
  book.know(before);
  book.list(flags, [...flags.values()], { ...own, address: 'advertised:1' });
  t.notOk(book.placed.has('new-b:1'), 'the move has left the list as it was');
  book.list(flags, [...flags.values()], own);
  t.ok(book.placed.has('new-b:1'));
  book.know({
    ...before,
    epoch: 3,
    members: before.members.map((m) => (m.id === 'a' ? { ...m, ...own } : m)),
  });
  t.notOk(book.placed.has('new-b:1'));
});
