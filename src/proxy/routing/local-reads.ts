import type { Step } from './evolve.js';
import { readRun, routeNear, routeRead } from './route.js';
import type { Pending, ProxyNode } from './state.js';

/**
 * Any node may answer a local read. A current spare in this process and the serving nodes are asked first, one after the other, because the others are further behind. Nodes
 * outside of the chain are dialed only if no serving node answers.
 * @param name the node that the read asks; '': any
 */
export function routeLocal(turn: Step, pending: Pending, name: string): ProxyNode | undefined {
  const { serving, readers, near, isNearReady, nodes, nextAttempt } = turn.state;
  const { avoid, history } = pending;
  // Each attempt is another node's turn.
  const place = nextAttempt + history.begun * readRun;
  if (name === '' && history.begun < serving.length) {
    const node =
      routeNear(isNearReady && history.begun === 0 ? readers : serving, near.id, avoid) ??
      routeRead(serving, place, avoid);
    if (node !== undefined) return node;
  }
  if (!nodes.has(name)) dialOthers(turn);
  return name === '' ? routeRead([...nodes.values()], place, avoid) : nodes.get(name);
}

/**
 * Dials all nodes that the view names outside of the chain; without a view, the node in this process. The next view ends the links
 * to nodes outside of the chain.
 */
export function dialOthers(turn: Step): void {
  const { view, near, nodes } = turn.state;
  const known = view?.others ?? [near];
  const others = known.filter(({ id, address }) => address !== '' && !nodes.has(id));
  if (others.length === 0) return;
  turn.emit({ type: 'OthersWanted', others });
  for (const { id, address } of others) turn.effects.push({ type: 'dial', node: id, address });
}
