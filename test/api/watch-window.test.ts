import { get } from 'node:http';
import t from 'tap';
import type { WatchReader } from '../../src/rpc/retry/watches.js';
import { startFake } from './fake-gateway.js';

t.test(
  'a watch over HTTP pauses when its window is full, and goes on when all was sent',
  async (t) => {
    const fake = await startFake(t);
    const value = Buffer.alloc(100_000);
    const change = {
      key: value.subarray(0, 1),
      value,
      createRevision: 2,
      version: 1,
      deleted: false,
    };
    let [told, resumed] = [0, (): void => undefined];
    const opened = new Promise<WatchReader>((resolve) => {
      const nothing = (): void => undefined;
      fake.watches = {
        open: (_, reader) => {
          resolve(reader);
          return { resume: () => resumed(), askProgress: nothing, close: nothing };
        },
      };
    });
    const request = get(`http://${fake.gateway.address}/v1/watch?key=a`, (response) =>
      response.resume(),
    );
    request.on('error', () => undefined);
    const reader = await opened;
    while (!reader.isFull() && told < 100) {
      told += 1;
      reader.tell([{ ...change, revision: told, lease: undefined, previous: undefined }], told);
    }
    t.equal(told, 8, 'the window takes a MiB of text');
    await new Promise<void>((resolve) => {
      resumed = resolve;
    });
    t.equal(reader.isFull(), false);
    request.destroy();
  },
);
