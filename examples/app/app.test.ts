import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startTestServer } from 'keychaindb/testing';
import { connect } from 'keychaindb-client';
import { startApp } from './app.js';

test('each credit pays for one job, also through a killed server', async () => {
  await using cluster = await startTestServer({ servers: 3 });
  const options = { endpoints: cluster.endpoints, timeoutMs: 60_000 };
  await using one = connect(options);
  await using other = connect(options);
  await using web = await startApp(one, () => 0);
  await using worker = await startApp(other, () => 0);
  await web.credits.put('ann', 6);
  const token = await web.logIn('ann');

  const first = await web.submit(token, 'first');
  assert.ok(typeof first === 'object');
  const result = web.resultOf(first.id);
  const submitted = Array.from({ length: 21 }, (_, at) =>
    (at % 2 ? web : worker).submit(token, `job ${at}`),
  );
  await Promise.race(submitted);
  await cluster.kill(0);
  const answers = await Promise.all(submitted);
  assert.equal(answers.filter((answer) => typeof answer === 'object').length, 5);
  assert.equal(answers.filter((answer) => answer === 'too fast').length, 2);
  assert.equal(await web.credits.get('ann'), 0);

  for (let jobs = 0; jobs < 6; jobs += 1) assert.equal(await worker.work(), true);
  assert.equal(await result, 'FIRST');
  const start = await web.resultsOf('ann');
  const rest = await web.resultsOf('ann', start.page);
  assert.deepEqual([start.size, rest.size, rest.page], [4, 2, undefined]);

  await worker.flags.put('paused', true);
  await web.liveFlags.until((flags) => flags.get('paused'));
  assert.equal(await web.submit(token, 'late'), 'paused');
  assert.equal(await web.logOutEverywhere('ann'), 1);
  assert.equal(await web.submit(token, 'later'), 'logged out');
});
