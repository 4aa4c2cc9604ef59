import type { RareEvent } from '../../chain/pipelines.js';
import { describeDispute } from '../../chain/protocol/divergence/findings.js';
import type { NodeState } from '../../chain/protocol/state.js';
import { placeIn } from '../../chain/telemetry/tracing.js';
import type { Logger } from '../../telemetry/log.js';
import { describeRole } from '../../telemetry/view-spans.js';

/** Tells the operator what has happened to a node. Details appear at the level debug. */
export function logNodeEvent(event: RareEvent, state: NodeState, log: Logger): void {
  switch (event.type) {
    case 'Activated': {
      const { epoch, position, role } = placeIn(event.view, state.self);
      log.info({ epoch, position, role }, `epoch ${epoch}: this node ${describeRole(role)}`);
      return;
    }
    case 'DamageFound': {
      const { what, outlier } = event.damage;
      log.error({ outlier }, outlier === '' ? `damaged: ${what}` : what);
      return;
    }
    case 'DisputesChanged': {
      const disputes = event.disputes.map(describeDispute);
      if (event.isNews)
        log.warn(disputes.join('; ') || 'this store no longer differs from another');
      return;
    }
    default:
      log.debug({ event }, event.type);
  }
}
