/* The file that the primary of workers/workers.ts starts. */
import { load } from './load.js';

await (await load('program')).runWorker();
