/**
 * A trial is a command for a store-backed machine that a node sends while its state is full. Members differ in their memory,
 * so the log carries that fact, and every replica refuses the command if it would take further room
 * (machine/store-backed/growth). Only a node may send one, from GROWTH_BY_EFFECT_FROM on. Earlier, it is malformed.
 *
 *   trial   sidecar mark │ KV_TRIAL │ FULL or OVERDRAWN │ 6 zeros │ the command or request
 *   reply   that of the command or request, or the single byte NO_ROOM
 *
 * The node turns NO_ROOM into an error, so no caller or client ever sees it.
 */

import { SIDECAR_PREFIX_BYTES, sidecarPrefix } from './layout.ts';
import { startsWithMark } from './sidecar-mark.ts';

export const KV_TRIAL = 30;
export const FULLNESS_AT = 1;
/** The size of the header after the mark. */
export const TRIAL_HEADER_BYTES = 8;
export const TRIAL_PREFIX_BYTES = SIDECAR_PREFIX_BYTES + TRIAL_HEADER_BYTES;

/** The command must take no further room, apart from the record of its id. */
export const FULL = 1;
/** The state has also used up the reserve for the records of ids, so those count too. */
export const OVERDRAWN = 2;

/** It differs from the first byte of every other reply (wire/typed-protocol). */
export const NO_ROOM = 29;

const MARK = sidecarPrefix();

export function encodeTrial(command: Uint8Array, fullness: number): Uint8Array {
  const trial = Buffer.allocUnsafe(TRIAL_PREFIX_BYTES + command.length).fill(0, 0, TRIAL_PREFIX_BYTES);
  trial.set(MARK);
  trial[SIDECAR_PREFIX_BYTES] = KV_TRIAL;
  trial[SIDECAR_PREFIX_BYTES + FULLNESS_AT] = fullness;
  trial.set(command, TRIAL_PREFIX_BYTES);
  return trial;
}

export const isTrial = (payload: Uint8Array): boolean =>
  payload[SIDECAR_PREFIX_BYTES] === KV_TRIAL && startsWithMark(payload);
