import { type Mutant, one } from './mutant.js';

const atOnce = (name: string, rule: string, file: string, find: string, put: string): Mutant =>
  one(`read at once: ${name}`, rule, `${file}.ts`, find, put);

const ofList = (name: string, file: string, find: string, put: string): Mutant =>
  one(`list: ${name}`, 'R20', `${file}.ts`, find, put);

/** Each condition for answering a read in the turn of its arrival, and the encoding of lists at a node. */
export const reads: readonly Mutant[] = [
  atOnce(
    'a dirty key',
    'R14',
    'chain/protocol/read',
    "verdict === 'show' ? revisionOf",
    "typeof verdict === 'string' ? revisionOf",
  ),
  atOnce(
    'a read that is to be refused',
    'R28',
    'chain/protocol/read',
    "verdict === 'show' ? revisionOf",
    "verdict !== 'wait' ? revisionOf",
  ),
  atOnce(
    'by the time of the last tick',
    'R4',
    'chain/runtime',
    'answerNow(operation, reading.now)',
    'answerNow(operation, lastTick?.now ?? 0)',
  ),
  atOnce(
    'after a suspension',
    'R4',
    'chain/runtime',
    ' || (lastTick && haveParted(lastTick, reading))) return',
    ' || lastTick === null) return',
  ),
  atOnce(
    'in the middle of a step',
    'R4',
    'log/loop/loop',
    '!this.#isClosed && !this.#isBusy',
    '!this.#isClosed',
  ),
  atOnce(
    'beside a doubt',
    'R18',
    'chain/requests/reads',
    "plan.type !== 'key' || hasDoubts(state)",
    "plan.type !== 'key'",
  ),
  atOnce(
    'of a damaged past',
    'R18',
    'chain/requests/reads',
    ' || this.#whyUnreadable(read, revision) !== undefined',
    '',
  ),
  atOnce(
    'a value that is not in memory is absent',
    'R20',
    'chain/requests/reads',
    'if (stored !== undefined && found === undefined) return undefined;',
    '',
  ),
  atOnce(
    'a value above the budget',
    'memory budget',
    'chain/requests/reads',
    'request.valueBytesMax ?? cheapBytesMax',
    'cheapBytesMax',
  ),
  atOnce(
    'a large value',
    'fair queue',
    'chain/requests/reads',
    'Math.min(request.valueBytesMax ?? cheapBytesMax, cheapBytesMax)',
    'request.valueBytesMax ?? 99 * cheapBytesMax',
  ),
  atOnce(
    'for another node',
    'R20',
    'proxy/routing/core',
    "(name !== '' && name !== near.id)",
    'name === undefined',
  ),
  atOnce(
    'in a short view',
    'C2',
    'proxy/routing/core',
    'if (isShort(view) || (name',
    'if (view === undefined || (name',
  ),
  atOnce(
    'an invalid request',
    'limits',
    'proxy/runtime',
    'if (validateOperation(asked, this.#options.limits) !== undefined) return undefined;',
    '',
  ),
  atOnce(
    'at a proxy that stops',
    'shutdown',
    'proxy/runtime',
    'readNear === undefined || this.#closing !== undefined',
    'readNear === undefined',
  ),
  atOnce(
    'a recorded read',
    'traces',
    'proxy/runtime',
    'if (this.#tracing?.wouldRecord(asked) === true) return undefined;',
    '',
  ),
  atOnce(
    'with the name of a certificate as token',
    'decision 51',
    'proxy/runtime',
    'this.logins.withToken(asked)',
    'asked',
  ),
  atOnce(
    'any number in one turn',
    'fair queue',
    'proxy/fair-queue',
    'if (!this.#isFree(lane, now)) return undefined;',
    '',
  ),
  atOnce(
    'the health probe of a server that is not ready',
    'readiness',
    'api/etcd/methods',
    'rangeNow(call, checked(request as RangeRequest))',
    'rangeNow(call, request as RangeRequest)',
  ),
  ofList(
    'an older node is trusted with the bounds',
    'api/etcd/legacy',
    'page.encoded?.withinBounds !== undefined',
    'page.revision > 0',
  ),
  ofList(
    'nobody looks beyond the limit of a filtered list',
    'chain/store/encoded-page',
    'totalKeys > 0 ? 1 : 0',
    'totalKeys > 0 ? 0 : 0',
  ),
  ofList(
    'a reverse list lacks a key in its length',
    'chain/store/encoded-page',
    'to: keyAfter(from)',
    'to: from ?? keyAfter(from)',
  ),
  ofList(
    'all keys are measured in one turn',
    'chain/store/encoded-page',
    'if (from !== next) await state.pause();',
    '',
  ),
  ofList(
    'a damaged version is listed without its value',
    'chain/store/encoded-page',
    'version.isDamaged && (keysOnly ||',
    'version.isDamaged && (reverse ||',
  ),
];
