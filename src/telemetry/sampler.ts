/** Which operations are recorded. */
export interface Sampler {
  /** The part of the operations, from 0 to 1. */
  readonly ratio: number;
  /** A caller's `traceparent` decides in place of the ratio. */
  readonly followsCaller: boolean;
}

/** Processes with the same ratio come to the same decision, without a message. W3C Trace Context makes the last digits random. */
export function isWithinRatio(traceId: string, ratio: number): boolean {
  return Number.parseInt(traceId.slice(-13), 16) < ratio * 2 ** 52;
}
