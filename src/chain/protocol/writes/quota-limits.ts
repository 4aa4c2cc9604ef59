import { fromMapKey } from '../../../base/bytes.js';
import { keyText } from '../../../base/key-text.js';
import { numberText } from '../../../base/number-text.js';
import type { Size } from '../../../model/operations/key-state.js';
import { growthShare, type Scope } from '../../../model/operations/quota.js';
import type { Refusal } from '../messages.js';

/* Q4: whether a record fits the quota of one prefix. */

/** What a record adds to a prefix; negative: it removes so much. */
export interface Change extends Size {
  /** The part of `bytes` by which overwritten keys grow although their values do not: their revisions get longer. */
  readonly incidentalBytes: number;
}

/** @param isShown may the writer read the whole prefix? Otherwise its usage would tell what other users store. */
export function whyBeyondQuota(
  scope: Scope,
  used: Size,
  change: Change,
  isShown: () => boolean,
): Refusal | undefined {
  const { maxKeys = Infinity, maxBytes = Infinity } = scope.quota;
  const addsKeys = change.keys > 0;
  if (!addsKeys && change.bytes <= change.incidentalBytes) return undefined;
  if (addsKeys && used.keys + change.keys > maxKeys)
    return refusal(scope, 'keys', {
      used: isShown() ? used : undefined,
      change,
      allowed: numberText(maxKeys),
    });
  const bytesMax = addsKeys ? maxBytes : Math.floor(growthShare * maxBytes);
  if (used.bytes + change.bytes <= bytesMax) return undefined;
  const margin = addsKeys ? '' : `, or ${numberText(bytesMax)} while existing keys grow`;
  return refusal(scope, 'bytes', {
    used: isShown() ? used : undefined,
    change,
    allowed: numberText(maxBytes) + margin,
  });
}

function refusal(
  { prefix, quota }: Scope,
  unit: keyof Size,
  {
    used,
    change,
    allowed,
  }: { readonly used: Size | undefined; readonly change: Size; readonly allowed: string },
): Refusal {
  const whose = quota.each ? `the quota of each folder in "${keyText(quota.prefix)}"` : 'its quota';
  const noun = (count: number): string =>
    `${numberText(count)} ${count === 1 ? unit.slice(0, -1) : unit}`;
  const figures = used
    ? `has ${noun(used[unit])}, the write adds ${numberText(change[unit])}`
    : `has no room for the ${unit} of this write`;
  const message = `${keyText(fromMapKey(prefix))} ${figures}, and ${whose} allows ${allowed}: nothing was applied. Delete keys there, or raise the quota with \`keychaindb quota set\``;
  return { reason: 'QUOTA_EXCEEDED', message };
}
