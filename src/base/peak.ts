/** The largest of the recent measurements, in milliseconds, and when it was taken. */
export interface Peak {
  readonly at: number;
  readonly ms: number;
}

/** A peak lasts until a larger measurement comes, or any measurement after `windowMs`. */
export function peakOf<P extends Peak>(peak: P | undefined, next: P, windowMs = 1_000): P {
  return peak === undefined || next.ms >= peak.ms || next.at - peak.at >= windowMs ? next : peak;
}
