import type { Timing } from '../../base/timing.js';
import { type Member, MemberState, type View } from '../../gen/keychaindb/v1/coordinator.js';
import type { RegistryState } from '../registry/registry-state.js';
import { heldForMs } from './flapping.js';
import { servingMin } from './limits.js';
import { type DetectorState, hasJustStarted, isHeard, patientTiming } from './state.js';
import { whyNotFed } from './waiting.js';

/**
 * The view for people: silent members that don't serve are OFFLINE, and serving members are LASTSRV if all of them are silent. Just
 * after a start, silent members keep their state.
 */
export function shownView(
  registry: RegistryState,
  detector: DetectorState,
  timing: Timing,
  now: number,
): View {
  const { view } = registry;
  const patient = patientTiming(view, detector, timing, now);
  const hears = (m: Member): boolean => isHeard(detector, m, patient, now);
  const isServed = view.members.some((m) => m.state === MemberState.SERVING && hears(m));
  // Silence is no evidence until living nodes have had time to connect: LASTSRV would advise people to give up data.
  const isEarly = hasJustStarted(detector, timing, now);
  const shown = (m: Member): Member => {
    if (isEarly && !hears(m)) return m;
    if (m.state === MemberState.SERVING) {
      return isServed ? m : { ...m, state: MemberState.LASTSRV };
    }
    if (!hears(m)) return { ...m, state: MemberState.OFFLINE };
    if (m.state !== MemberState.WAITING) return m;
    return { ...m, note: whyWaits(registry, detector, patient, now, m) };
  };
  return { ...view, members: view.members.map(shown), others: view.others.map(shown) };
}

function whyWaits(
  registry: RegistryState,
  detector: DetectorState,
  patient: Timing,
  now: number,
  member: Member,
): string {
  const { id, drained, spare } = member;
  const { view } = registry;
  const held = heldForMs(detector.flaps, id, now);
  const serving = view.members.filter((m) => m.state === MemberState.SERVING);
  if (drained) return 'drained: it is admitted when it is restarted, or added again';
  if (held > 0 && serving.length >= servingMin) {
    const times = detector.flaps.get(id)?.times ?? 0;
    return `it lost its place ${times} times: held back for ${Math.ceil(held / 1_000)} s`;
  }
  if (spare && view.members.length >= view.length) return 'a spare: the chain is long enough';
  return whyNotFed(registry, detector, patient, now, member);
}
