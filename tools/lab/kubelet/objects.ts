/* The fields of Kubernetes' objects that the kubelet's stand-in reads. */

export type Texts = Readonly<Record<string, string>>;

export interface Named {
  readonly metadata: {
    readonly name: string;
    readonly namespace: string;
    readonly uid: string;
    readonly labels?: Texts;
    readonly deletionTimestamp?: string;
  };
}

export interface Probe {
  readonly httpGet: {
    readonly scheme: string;
    readonly port: string | number;
    readonly path: string;
  };
  readonly periodSeconds: number;
  readonly timeoutSeconds: number;
  readonly failureThreshold: number;
}

export interface ContainerSpec {
  readonly name: string;
  readonly image: string;
  readonly command?: readonly string[];
  readonly args?: readonly string[];
  readonly envFrom?: readonly {
    readonly configMapRef?: { readonly name: string };
    readonly secretRef?: { readonly name: string };
  }[];
  readonly env?: readonly {
    readonly name: string;
    readonly value?: string;
    readonly valueFrom?: { readonly fieldRef: { readonly fieldPath: string } };
  }[];
  readonly ports?: readonly { readonly name: string; readonly containerPort: number }[];
  readonly volumeMounts?: readonly {
    readonly name: string;
    readonly mountPath: string;
    readonly readOnly?: boolean;
    readonly subPathExpr?: string;
  }[];
  readonly startupProbe?: Probe;
  readonly livenessProbe?: Probe;
  readonly readinessProbe?: Probe;
  readonly lifecycle?: { readonly preStop: { readonly sleep: { readonly seconds: number } } };
}

interface Projection {
  readonly defaultMode: number;
  readonly items?: readonly { readonly key: string; readonly path: string }[];
}

export interface Volume {
  readonly name: string;
  readonly secret?: Projection & { readonly secretName: string };
  readonly configMap?: Projection & { readonly name: string };
  readonly emptyDir?: object;
  /** That of the service account. */
  readonly projected?: object;
  readonly persistentVolumeClaim?: { readonly claimName: string };
}

export interface Pod extends Named {
  readonly spec: {
    readonly nodeName?: string;
    readonly serviceAccountName?: string;
    readonly containers: readonly [ContainerSpec, ...ContainerSpec[]];
    readonly initContainers?: readonly ContainerSpec[];
    readonly volumes?: readonly Volume[];
    readonly restartPolicy: string;
    readonly terminationGracePeriodSeconds: number;
  };
  readonly status: {
    readonly conditions?: readonly {
      readonly type: string;
      readonly status: string;
      readonly message?: string;
    }[];
  };
}

export interface Claim extends Named {
  readonly spec: {
    readonly accessModes: readonly string[];
    readonly resources: { readonly requests: Texts };
  };
}

/** A Secret or a ConfigMap. */
export interface Data extends Named {
  readonly data?: Texts;
}

export interface EndpointSlice extends Named {
  readonly endpoints:
    | readonly {
        readonly addresses: readonly string[];
        readonly hostname?: string;
        readonly conditions: { readonly ready: boolean };
      }[]
    | null;
}
