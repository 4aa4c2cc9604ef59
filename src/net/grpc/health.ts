import { status } from '@grpc/grpc-js';
import { service } from 'grpc-health-check';
import type { BehaviorSubject } from 'rxjs';
import { type Definition, type Method, StatusError, stream, unary } from '../../rpc/method.js';

const health = service as unknown as Record<
  'Check' | 'Watch' | 'List',
  Definition<{ service: string }>
>;

/** grpc.health.v1. The process and all of its services have the same status. */
export function healthMethods(
  services: readonly string[],
  serving$: BehaviorSubject<boolean>,
): readonly Method[] {
  const names = ['', ...services];
  const now = () => ({ status: serving$.value ? 'SERVING' : 'NOT_SERVING' });
  return [
    unary(health.Check, (_call, { service: name }) => {
      if (names.includes(name)) return now();
      throw new StatusError(status.NOT_FOUND, `Health status unknown for service ${name}`);
    }),
    unary(health.List, () => ({
      statuses: Object.fromEntries(names.map((name) => [name, now()])),
    })),
    stream(health.Watch, (call, channel) => ({
      message: ({ service: name }) => {
        if (!names.includes(name)) channel.send({ status: 'SERVICE_UNKNOWN' });
        else {
          const following = serving$.subscribe(() => channel.send(now()));
          call.whenGone(() => following.unsubscribe());
        }
      },
      closed: () => undefined,
    })),
  ];
}
