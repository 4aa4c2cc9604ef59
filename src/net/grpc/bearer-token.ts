import { InterceptingCall, type Interceptor, type Metadata } from '@grpc/grpc-js';
import { certifiedToken } from '../../rpc/certified-user.js';

/** The token of a login in `authorization: Bearer TOKEN`, or alone, as clients of etcd's gateway send it. */
export function bearerToken(authorization: string | undefined): string | undefined {
  if (authorization === undefined) return undefined;
  const [first = '', second] = authorization.trim().split(/\s+/);
  if (second === undefined) return first === '' ? undefined : first;
  return first.toLowerCase() === 'bearer' ? second : undefined;
}

/** For unary calls of a user. @param token of the latest login; undefined: there was none */
export function sendingToken(token: () => string | undefined): Interceptor {
  return (options, nextCall) =>
    new InterceptingCall(nextCall(options), {
      start: (metadata, listener, start) => {
        const now = token();
        // A copy: the caller may use its metadata for other calls too.
        const said = now === undefined ? metadata : metadata.clone();
        if (now !== undefined) said.set('authorization', `Bearer ${now}`);
        start(said, listener);
      },
    });
}

interface ServedCall {
  readonly metadata: Pick<Metadata, 'get'>;
  getAuthContext(): object;
}

/** The token in the metadata of a call; clients of etcd call it `token`. Without one, the certificate of the client names the user. */
export function tokenOfCall(call: ServedCall): string | undefined {
  const { metadata } = call;
  const [token] = metadata.get('token');
  if (typeof token === 'string' && token !== '') return token;
  const [authorization] = metadata.get('authorization');
  const given = bearerToken(typeof authorization === 'string' ? authorization : undefined);
  return given ?? certifiedToken(call);
}
