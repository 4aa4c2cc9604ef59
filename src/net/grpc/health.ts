import { status } from '@grpc/grpc-js';
import type { BehaviorSubject } from 'rxjs';
import {
  HealthService as health,
  HealthCheckResponse_ServingStatus as Serving,
} from '../../gen/grpc/health/v1/health.js';
import { type Method, StatusError, stream, unary } from '../../rpc/method.js';

/** grpc.health.v1. The process and all of its services have the same status. */
export function healthMethods(
  services: readonly string[],
  serving$: BehaviorSubject<boolean>,
): readonly Method[] {
  const names = ['', ...services];
  const now = () => ({ status: serving$.value ? Serving.SERVING : Serving.NOT_SERVING });
  return [
    unary(health.check, (_call, { service: name }) => {
      if (names.includes(name)) return now();
      throw new StatusError(status.NOT_FOUND, `Health status unknown for service ${name}`);
    }),
    unary(health.list, () => ({
      statuses: Object.fromEntries(names.map((name) => [name, now()])),
    })),
    stream(health.watch, (call, channel) => ({
      message: ({ service: name }) => {
        if (!names.includes(name)) channel.send({ status: Serving.SERVICE_UNKNOWN });
        else {
          const following = serving$.subscribe(() => channel.send(now()));
          call.whenGone(() => following.unsubscribe());
        }
      },
      closed: () => undefined,
    })),
  ];
}
