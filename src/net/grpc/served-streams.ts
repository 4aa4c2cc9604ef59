import type { Acceptor } from '../../wire/channel.js';

/** The acceptor behind each gRPC handler of a stream, so that frames can carry the same streams. */
const acceptors = new WeakMap<object, Acceptor<never, never>>();

/** Remembers the acceptor that a handler calls. */
export function served<Handler extends object, Out, In>(
  handler: Handler,
  acceptor: Acceptor<Out, In>,
): Handler {
  acceptors.set(handler, acceptor as Acceptor<never, never>);
  return handler;
}

/** Undefined if the handler serves no stream. */
export function acceptorBehind(handler: unknown): Acceptor<unknown, unknown> | undefined {
  if (typeof handler !== 'function') return undefined;
  return acceptors.get(handler) as Acceptor<unknown, unknown> | undefined;
}
