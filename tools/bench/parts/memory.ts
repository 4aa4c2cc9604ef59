import { pause, systemClock } from '../../../src/base/clock.js';
import { usage } from '../../lab/processes/usage.js';

import { Keychaindb } from '../systems/keychaindb.js';
import { median } from '../trials/median.js';
import type { Found } from '../trials/report.js';
import type { Settings } from '../trials/settings.js';
import { fill, kept, released, unaryOfManyKeys } from './contenders.js';

const inFlight = 128;
const sampleMs = 2_000;

/** Resident memory of three servers, all together, while clients write as fast as they can. */
export async function memory(settings: Settings): Promise<Found> {
  const own = await kept(Keychaindb.start({ execPath: settings.node, servers: 3 }));
  await fill(own.proxy, settings);
  const { soakMinutes: minutes } = settings;
  settings.say(`writes for ${minutes} minutes`);
  const plan = { ...settings, connections: 8, streams: inFlight / 8, seconds: minutes * 60 };
  const samples: number[] = [];
  let isOver = false;
  const sampling = async (): Promise<void> => {
    while (!isOver) {
      samples.push(own.processes.reduce((sum, { pid }) => sum + usage(pid).memoryMb, 0));
      await pause(systemClock, sampleMs);
    }
  };
  const writing = unaryOfManyKeys(own.proxy, plan, 'writes').finally(() => {
    isOver = true;
  });
  const [written] = await Promise.all([writing, sampling()]);
  await released(own);
  const quarter = Math.ceil(samples.length / 4);
  const quarters = [0, 1, 2, 3].map((i) => median(samples.slice(i * quarter, (i + 1) * quarter)));
  return {
    title: `Memory of three servers over ${minutes} minutes of writes, ${inFlight} in flight (resident, MB)`,
    header: ['1st quarter', '2nd', '3rd', 'last', 'most'],
    rows: [[...quarters, Math.max(...samples)].map((mb) => `${Math.round(mb)}`)],
    notes: [
      `${Math.round(written.perSecond)} writes/s, ${Object.values(written.refused).reduce((a, b) => a + b, 0)} failed.`,
    ],
    data: { samples, written },
    figures: { 'memory under writes, MB': quarters[3] ?? Number.NaN },
  };
}
