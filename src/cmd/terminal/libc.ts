import type { FunctionDefinitions, WrappedFunctionsFromDefinitions } from 'node:ffi';

/** Functions of the C library. Throws if it lacks one, or if Node may not call it. */
export function openLibc<const Signatures extends FunctionDefinitions>(
  signatures: Signatures,
): WrappedFunctionsFromDefinitions<Signatures> {
  // Node would write into the server's log that the module is experimental.
  const { emitWarning } = process;
  process.emitWarning = () => undefined;
  try {
    return process.getBuiltinModule('node:ffi').dlopen(null, signatures).functions;
  } finally {
    process.emitWarning = emitWarning;
  }
}
