import { KeychainError } from '../../base/errors.js';

/**
 * The version of the protocol between our processes. Each release has its own minor version, which only adds parts that the previous
 * release ignores. A program exchanges nothing with programs of another major version, or of a release before the previous one.
 */
export interface ProtocolVersion {
  readonly major: number;
  readonly minor: number;
}

export const protocolVersion: ProtocolVersion = { major: 1, minor: 7 };

/** A rolling upgrade starts from this release. */
const previous = { release: '0.7.0', major: 1, minor: 6 } as const;

/** The first minor version whose coordinators read record level 6. */
const minorOfMemberIds = 7;

/** A process, and the version that it says it speaks. */
export interface Speaker {
  /** Role and id, e.g. `node n1`; host:port if it doesn't say. */
  readonly process: string;
  /** MAJOR.MINOR; undefined: it is a client. */
  readonly version: string | undefined;
}

export function versionText({ major, minor }: ProtocolVersion): string {
  return `${major}.${minor}`;
}

/** Both numbers are NaN if the text is no version. */
function versionIn(text: string): ProtocolVersion {
  const [, major, minor] = /^(\d{1,9})\.(\d{1,9})$/.exec(text) ?? [];
  return { major: Number(major), minor: Number(minor) };
}

/** Is this the protocol of a release before the previous one? */
export function isTooOld(version: string): boolean {
  const { major, minor } = versionIn(version);
  return major === previous.major && minor < previous.minor;
}

/**
 * Why nothing is exchanged with `peer`; undefined if both can work together.
 * @param isUpgraded the coordinators' log may have records of level 6
 */
export function whyRefused(
  own: { readonly process: string; readonly version: ProtocolVersion },
  peer: Speaker,
  isUpgraded = false,
): KeychainError | undefined {
  const { version } = peer;
  if (version === undefined) return undefined;
  const { major, minor } = versionIn(version);
  const mayVote = /^(server|coordinator) /.test(peer.process);
  const isLeftBehind = isUpgraded && mayVote && minor < minorOfMemberIds;
  if (major === own.version.major && !isTooOld(version) && !isLeftBehind) return undefined;
  const ownVersion = versionText(own.version);
  const isPeerOlder = major <= own.version.major;
  const [older, newer] = isPeerOlder ? [peer.process, own.process] : [own.process, peer.process];
  const what = `${peer.process} speaks protocol ${version}, ${own.process} speaks ${ownVersion}: they exchange nothing`;
  const remedy = isTooOld(version)
    ? `a rolling upgrade starts from release ${previous.release}: install that on ${older} and all others first, or stop all of them and upgrade them together`
    : `upgrade ${older}${isLeftBehind ? '' : `, or start ${newer} with the program that it had before`}`;
  return new KeychainError('VERSION_UNKNOWN', `${what}; ${remedy}`, {
    process: own.process,
    version: ownVersion,
    peer: peer.process,
    peerVersion: version,
    what,
    remedy,
  });
}
