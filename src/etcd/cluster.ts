import type { MemberListResponse } from '../gen/etcdserverpb/cluster.js';
import type { Call } from './call.js';
import { needUser } from './callers.js';
import { memberIdOf } from './header.js';

/**
 * Clients that look for members use the addresses in this list from now on. The asked process knows only one address that the
 * client reaches for certain: its own.
 */
export async function listMembers(call: Call): Promise<MemberListResponse> {
  await needUser(call);
  const { name, address, hasTls } = call.server;
  const urls = [`${hasTls === true ? 'https' : 'http'}://${address}`];
  const member = { ID: memberIdOf(name), name, peerURLs: urls, clientURLs: urls, isLearner: false };
  return { header: call.header(0), members: [member] };
}
