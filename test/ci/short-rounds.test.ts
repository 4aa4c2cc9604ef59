import t from 'tap';
import { selectionsOfGate, testShortRound } from '../support/short-rounds.js';

for (const name of selectionsOfGate) testShortRound(t, name);
