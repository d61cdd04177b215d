/** What a probe asks for. A probe establishes no link, so its hello carries this in the fields that describe a link. */
import type { Hello } from './hello.ts';

const SIGN_OF_LIFE_LANE = 1;

export interface ProbeRequest {
  /** True if the sender reports that it is running, although its transport is blocked (worker/stand-in.ts). */
  isSignOfLife: boolean;
  /** The length of the announcement that follows the hello, or 0. */
  announcementBytes: number;
}

type ProbeFields = Pick<Hello, 'isProbe' | 'lane' | 'linkNumber'>;

export function encodeProbe({ isSignOfLife, announcementBytes }: ProbeRequest): ProbeFields {
  return { isProbe: true, lane: isSignOfLife ? SIGN_OF_LIFE_LANE : 0, linkNumber: announcementBytes };
}

/** Returns undefined if the hello is not a probe. */
export function decodeProbe({ isProbe, lane, linkNumber }: ProbeFields): ProbeRequest | undefined {
  return isProbe === true ? { isSignOfLife: lane === SIGN_OF_LIFE_LANE, announcementBytes: linkNumber } : undefined;
}
