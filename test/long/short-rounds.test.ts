import t from 'tap';
import { selections, selectionsOfGate, testShortRound } from '../support/short-rounds.js';

for (const name of selections) if (!selectionsOfGate.includes(name)) testShortRound(t, name);
