import { KeychainError } from '../base/errors.js';
import type { Call } from './call.js';
import { type FoundKey, findKey, isUnanswered, stalledWaitMs, type Way } from './find-key.js';

/** Hardly anybody has this key, so no value is sent. */
const anyKey = Uint8Array.of(0);

/** Tells the newest revision of the data, and the place of the chain. */
export async function newestState(call: Call, way: Way = {}): Promise<Omit<FoundKey, 'object'>> {
  try {
    return await findKey(call, anyKey, 0, way);
  } catch (thrown) {
    const { reason } = KeychainError.from(thrown);
    if (reason !== 'NOT_PERMITTED' && reason !== 'LOGIN_NEEDED') throw thrown;
    // Everybody may know the revision. But this read takes longer.
    const { revision, served } = await call.run(
      'getAuth',
      { local: way.local === true, summary: true },
      way.withinMs,
    );
    return { revision, watermark: served?.watermark ?? 0 };
  }
}

/** The newest revision of the data: every write that was acknowledged before the call is in it. */
export async function newestRevision(call: Call, way?: Way): Promise<number> {
  return (await newestState(call, way)).revision;
}

/** Does the chain answer a strong read in time? A refusal of the caller is an answer. */
export function chainAnswers(call: Call, withinMs: number): Promise<boolean> {
  return newestState(call, { withinMs: call.isStalled ? stalledWaitMs : withinMs }).then(
    () => true,
    (thrown: unknown) => !isUnanswered(thrown),
  );
}

/** For calls that require a leader. It asks only a stalled chain. */
export async function lacksLeader(call: Call): Promise<boolean> {
  return call.isStalled && !(await chainAnswers(call, stalledWaitMs));
}
