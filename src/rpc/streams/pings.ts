import { noBytes } from '../../base/bytes.js';
import { FollowDown, FollowUp, PeerMessage } from '../../gen/keychaindb/v1/chain.js';
import { CoordinatorPush, type NodeHeartbeat } from '../../gen/keychaindb/v1/coordinator.js';
import {
  SessionRequest,
  type SessionResponse,
  WatchRequest,
  WatchResponse,
} from '../../gen/keychaindb/v1/kv.js';
import { RaftMessage } from '../../gen/keychaindb/v1/raft.js';
import type { Ping, Pings } from './keepalive.js';

const betweenNodes: Ping<PeerMessage> = {
  message: PeerMessage.decode(noBytes),
  isEmpty: ({ message }) => message === undefined,
};

const betweenCoordinators: Ping<RaftMessage> = {
  message: RaftMessage.decode(noBytes),
  isEmpty: ({ message }) => message === undefined,
};

const follow: Pings<FollowUp, FollowDown> = {
  up: { message: FollowUp.decode(noBytes), isEmpty: ({ header }) => header === undefined },
  down: { message: FollowDown.decode(noBytes), isEmpty: ({ header }) => header === undefined },
};

/** Nodes of every version send a heartbeat at every interval, so each heartbeat counts as a ping. */
const heartbeat: Pings<NodeHeartbeat, CoordinatorPush> = {
  up: { message: undefined, isEmpty: () => true },
  down: {
    message: CoordinatorPush.decode(noBytes),
    isEmpty: ({ view, notice, gone }) => view === undefined && notice === '' && !gone,
  },
};

/** The process that accepts a session answers each request without operations, and sends nothing by itself. */
const session: Pings<SessionRequest, SessionResponse> = {
  up: {
    message: SessionRequest.decode(noBytes),
    isEmpty: ({ operations }) => operations.length === 0,
  },
  down: { message: undefined, isAnswer: true, isEmpty: ({ results }) => results.length === 0 },
};

const watch: Pings<WatchRequest, WatchResponse> = {
  up: {
    message: WatchRequest.decode(noBytes),
    isEmpty: ({ start, cancel, progress, lags }) =>
      start.length + cancel.length + progress.length === 0 && lags === undefined,
  },
  down: { message: WatchResponse.decode(noBytes), isEmpty: ({ ids }) => ids.length === 0 },
};

/** The pings that show that a stream between our processes still works, by kind of stream (keepalive.ts). */
export const pings = {
  follow,
  heartbeat,
  peer: { up: betweenNodes, down: betweenNodes },
  raft: { up: betweenCoordinators, down: betweenCoordinators },
  session,
  watch,
} as const;
