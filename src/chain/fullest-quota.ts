import { toMapKey } from '../base/bytes.js';
import type { Quota } from '../gen/keychaindb/v1/auth.js';
import type { Users } from '../model/auth/users.js';
import { rangeOfPrefix } from '../model/operations/key-range.js';
import type { Size } from '../model/operations/key-state.js';
import { fullnessOf, quotasOf, quotaTableOf, type Scope } from '../model/operations/quota.js';
import { foldersFrom, keysInStepMax } from './store/folder-sizes.js';
import type { KeyIndex } from './store/key-index.js';

export interface MeasuredScope extends Scope, Size {}

interface CommittedState {
  readonly index: KeyIndex;
  readonly revision: number;
  readonly users: Pick<Users, 'quotas'>;
}

/**
 * Finds the prefix that is nearest to its quota, for `status` and a metric. Each update measures all quotas without `each`, and the
 * fullest prefix so far. It also walks on through the folders for a few milliseconds, so very many folders take several updates.
 */
export class FullestQuota {
  /** Its figures are exact as of the last update. Undefined: no quota limits any prefix. */
  found: MeasuredScope | undefined;
  /** Where the walk goes on: the place among the quotas with `each`, and a name within that quota. */
  #place = 0;
  #next: { readonly quota: Quota; readonly from: string } | undefined;

  update(state: CommittedState): void {
    const { index, revision, users } = state;
    const quotas = quotasOf(users);
    const prefixes = quotas.filter(({ each }) => !each).map(({ prefix }) => toMapKey(prefix));
    if (this.found !== undefined) prefixes.push(this.found.prefix);
    this.found = undefined;
    for (const prefix of prefixes) {
      const quota = quotaTableOf(users).quotaOf(prefix);
      if (quota !== undefined)
        this.#offer({ prefix, quota }, index.measure(rangeOfPrefix(prefix), revision));
    }
    this.#walk(
      state,
      quotas.filter(({ each }) => each),
    );
  }

  #walk({ index, revision, users }: CommittedState, quotas: readonly Quota[]): void {
    const table = quotaTableOf(users);
    for (let [left, visited] = [quotas.length, 0]; left > 0 && visited < keysInStepMax; left -= 1) {
      const quota = quotas[this.#place % quotas.length] as Quota;
      const prefix = toMapKey(quota.prefix);
      const from = this.#next?.quota === quota ? this.#next.from : prefix;
      const step = foldersFrom(index, { prefix, from }, revision);
      for (const folder of step.folders)
        if (!table.has(folder.name)) this.#offer({ prefix: folder.name, quota }, folder);
      visited += step.visited;
      this.#next = step.next === undefined ? undefined : { quota, from: step.next };
      if (step.next === undefined) this.#place += 1;
    }
  }

  #offer(scope: Scope, size: Size): void {
    const { found } = this;
    if (found === undefined || fullnessOf(size, scope.quota) > fullnessOf(found, found.quota))
      this.found = { ...scope, keys: size.keys, bytes: size.bytes };
  }
}
