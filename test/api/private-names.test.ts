import assert from 'node:assert/strict';
import t from 'tap';
import { statusFor } from '../../src/api/status/private-names.js';
import { noBytes } from '../../src/base/bytes.js';
import {
  ChainStatusResponse,
  DisputeStatus,
  NodeStatus,
  NodeVitals,
} from '../../src/gen/keychaindb/v1/coordinator.js';

const node = {
  ...NodeStatus.decode(noBytes),
  damage: 'secret/1',
  store: {
    checkedAt: 0,
    suspicion: 'secret/2',
    disputes: [{ ...DisputeStatus.decode(noBytes), part: 'secret/3' }],
  },
  vitals: {
    ...NodeVitals.decode(noBytes),
    nearLimits: {
      limits: [{ name: 'keys', used: 9, max: 10, heaviest: 'secret/4', heaviestShare: 1 }],
    },
  },
};

async function namesFor(value?: object): Promise<number> {
  const result = value && { $case: 'getAuth', value };
  const status = { ...ChainStatusResponse.decode(noBytes), nodes: [node] };
  const shown = await statusFor(undefined, status, { execute: async () => ({ result }) as never });
  assert.ok(shown.nodes[0]?.damage, 'the damage itself is shown');
  return JSON.stringify(shown).match(/secret/g)?.length ?? 0;
}

t.test('with users on, only root sees keys in the status', async (t) => {
  t.equal(await namesFor({ enabled: false }), 4);
  t.equal(await namesFor({ enabled: true, isRoot: true }), 4);
  t.equal(await namesFor({ enabled: true, isRoot: false }), 0);
  t.equal(await namesFor(), 0, 'no node answers');
});

t.test('a node that is behind the findings does not say who may see them', async (t) => {
  const nodes = [
    { ...node, id: 'old', watermark: 3 },
    { ...node, id: 'new', watermark: 9 },
  ];
  const execute = async ({
    operation: { value },
  }: {
    operation: { value: { local: boolean; node: string } };
  }) => ({
    result: value.local
      ? { $case: 'getAuth', value: { enabled: value.node === 'new' } }
      : undefined,
  });
  const status = { ...ChainStatusResponse.decode(noBytes), nodes };
  t.notMatch(JSON.stringify(await statusFor(undefined, status, { execute } as never)), /secret/);
});

t.test('others than root see the usage of a quota in steps of 5 %', async (t) => {
  const limit = {
    name: 'quota-bytes',
    used: 87_654,
    max: 100_000,
    heaviest: 'a/',
    heaviestShare: 0,
  };
  const nodes = [{ ...node, vitals: { ...node.vitals, nearLimits: { limits: [limit] } } }];
  const status = { ...ChainStatusResponse.decode(noBytes), nodes };
  const shown = await statusFor(undefined, status, { execute: async () => ({}) as never });
  t.equal(shown.nodes[0]?.vitals?.nearLimits?.limits[0]?.used, 85_000);
});
