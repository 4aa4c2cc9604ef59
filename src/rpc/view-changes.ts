import type { MethodDefinition } from '@grpc/grpc-js';
import { CoordinatorService } from '../gen/keychaindb/v1/coordinator.js';

/**
 * The calls by which an operator changes the view. Each has an empty response, may be repeated, and is decided by the method of its name
 * in coordinator/operator.ts. The service, the retrying caller and the access rules follow from this list.
 */
export const viewChanges = [
  'addMember',
  'readmitMember',
  'drainMember',
  'reorderChain',
  'recoverChain',
  'chooseCopy',
  'setChainLength',
  'setMinCopies',
  'setChainZones',
  'changeEtcdMember',
  'finishUpgrade',
] as const;

export type ViewChange = (typeof viewChanges)[number];

export type ViewChangeRequest<Name extends ViewChange> = Parameters<
  (typeof CoordinatorService)[Name]['requestSerialize']
>[0];

export type ViewChanges = {
  readonly [Name in ViewChange]: (
    request: ViewChangeRequest<Name>,
    timeoutMs: number,
  ) => Promise<void>;
};

/** The same table as the service's, typed so that a generic name selects its own request. */
export const viewChangeMethods: {
  readonly [Name in ViewChange]: MethodDefinition<ViewChangeRequest<Name>, object>;
} = CoordinatorService;
