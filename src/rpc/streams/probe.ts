/**
 * How the kernel at an address answers a connection. Refused: no process listens there. Accepted: a process listens there,
 * even if it is paused. Silent: no answer in time, or an error of the network; nothing is known.
 */
export type ProbeAnswer = 'refused' | 'accepted' | 'silent';

/** A port, so that a simulator can stand in for kernels. */
export interface Prober {
  /**
   * Never rejects.
   *
   * @param address host:port
   */
  probe(address: string, timeoutMs: number): Promise<ProbeAnswer>;
}
