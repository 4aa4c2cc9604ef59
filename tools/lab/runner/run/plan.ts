/* What one run does: a cluster, and names from the tables in faults.ts, loads.ts and checks.ts. */
import type { LayoutName } from '../../base/layouts.js';
import type { ServersOptions } from '../../processes/cluster.js';
import type { Counts } from '../../processes/namespaced.js';

/** The cluster of a run. A plan describes it, and each of its faults and loads adds what it needs. */
export interface ClusterPlan
  extends Pick<
    ServersOptions,
    'product' | 'count' | 'program' | 'founding' | 'flags' | 'isSecure' | 'withoutIpc'
  > {
  /** The processes of the demo run in place of `count` servers. */
  readonly demo?: Counts;
  /** The main.js of another version, which the demo's processes run until their restart. */
  readonly from?: string | undefined;
  readonly replicas?: number;
  /** Its servers run in place of `count` and `replicas`. Only for KeychainDB. */
  readonly layout?: LayoutName;
  /** Each process has a network namespace. It needs root and iproute2. */
  readonly hasNetwork?: boolean;
  /** The servers know each other by names, which a name server of the run resolves. It needs `hasNetwork`. */
  readonly hasNames?: boolean;
  /** For each server. It needs cgroups. */
  readonly memoryMiB?: number;
  /** Each server has a file system of this size. It needs the right to mount. */
  readonly diskMiB?: number;
  readonly isLevelDb?: boolean;
}

/** The flags that the runner, the faults and the loads read. flags.ts describes them. */
export interface Settings {
  readonly healSeconds?: number;
  readonly limits?: boolean;
  readonly verbose?: boolean;
  readonly jobs?: number;
  readonly seconds?: number;
  readonly rounds?: number;
  readonly only?: readonly string[];
  readonly reads?: number;
  readonly writes?: number;
  readonly between?: number;
  readonly sizes?: readonly number[];
  readonly ttl?: number;
  readonly kinds?: readonly string[];
  readonly writers?: number;
}

export interface Plan {
  readonly seed: number;
  readonly cluster: ClusterPlan;
  /** Injected in this order. `NAME@PLACE` says which server a fault hits. */
  readonly faults: readonly string[];
  /** They run beside each other, from before the first fault until after the last. */
  readonly loads?: readonly string[];
  readonly settings?: Settings;
}
