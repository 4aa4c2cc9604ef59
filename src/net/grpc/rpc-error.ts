import type { status } from '@grpc/grpc-js';
import type { Header } from '../hpack/header-encoder.js';

/** A call that breaks a rule of gRPC itself. Clients get the same status and text as from grpc-js. */
export class RpcError extends Error {
  readonly code: status;

  constructor(code: status, message: string) {
    super(message);
    this.code = code;
  }

  get headers(): readonly Header[] {
    return statusHeaders(this.code, this.message);
  }
}

/** The end of a call. */
export function statusHeaders(code: status, message: string): readonly Header[] {
  return [
    ['grpc-status', String(code)],
    ['grpc-message', encodeURI(message.toWellFormed())],
  ];
}
