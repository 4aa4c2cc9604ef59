import { type Mutant, one } from './mutant.js';

const minimum = 'coordinator/registry/min-copies.ts';
const registry = 'coordinator/registry/registry.ts';

export const zones: readonly Mutant[] = [
  one(
    'zones: surplus members do not count for the minimum',
    'V2',
    minimum,
    'Math.max(places, counted.filter(isFullMember).length)',
    'places',
  ),
  one(
    'zones: a witness lowers the minimum of three servers',
    'V2',
    'model/view.ts',
    'Math.floor((members + witnesses) / 2)',
    'Math.floor(members / 2)',
  ),
  one('zones: a witness counts as a copy', 'V2', 'model/view.ts', ' + 1 - witnesses', ' + 1'),
  one(
    'zones: spares that may not enter raise the minimum',
    'V2, V4',
    minimum,
    'node.isNew !== true && counts(view, node)',
    'node.isNew !== true',
  ),
  one(
    'zones: a restart without a zone lowers the minimum',
    'C1, V2',
    minimum,
    ' || view.zones?.outsideIds.includes(node.id) !== true',
    '',
  ),
  one(
    'zones: a surplus member never counts unless it serves',
    'C1, V2',
    'coordinator/detector/detector.ts',
    '    firstCopy(facts) ??\n',
    '',
  ),
  one(
    'zones: a restart turns a surplus member into a replica',
    'V3',
    registry,
    '    ...(known.surplus === true && { surplus: true }),\n',
    '',
  ),
  one(
    'zones: an older log makes members surplus',
    'V3',
    registry,
    'view.records >= levelOfFollowers && length > 0',
    'length > 0',
  ),
  one(
    'zones: a length gives up a zone',
    'V3',
    'coordinator/registry/placement.ts',
    '[...firstOfZones, ...ranked]',
    '[...ranked]',
  ),
  one(
    'zones: a leaving member gets no stand-in',
    'V3',
    'coordinator/detector/leavers.ts',
    'm.leaving !== true && ',
    '',
  ),
  one(
    'zones: a spare of another zone enters the chain',
    'V4',
    'model/view.ts',
    'return !member.spare || isOfNamedZone(view, member);',
    'return true;',
  ),
  one(
    'zones: a second witness replaces the first',
    'V1',
    registry,
    'known !== undefined && known.id !== id',
    "known !== undefined && id === ''",
  ),
  one(
    'zones: the leader overrules an order of the operator',
    'V4',
    'coordinator/detector/detector.ts',
    ' || hasManualOrder === true',
    '',
  ),
];
