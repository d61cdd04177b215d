/**
 * Rewrites a shard's image for a backup, a restore or a forced new cluster.
 *
 * The old cluster may have issued revisions that the image does not contain, for commands after the backup or on members
 * that are gone. Revisions serve as fencing tokens and must never repeat, so they are raised before any replica starts.
 * The history is dropped, so that a watch that saw lost changes has to start again. Sessions are dropped, because a
 * client may have seen replies to commands that the image lacks, and would continue as if nothing were missing.
 */

import { SynodError } from '../base/errors.ts';
import { type MessageEntry, visitMessageEntries } from '../capture/message-channels.ts';
import { imageParts } from '../replica/apply/image-parts.ts';
import { machineOfImage, restoredHead } from '../replica/apply/machine-version.ts';
import { IMAGE_HEADER } from '../replica/apply/session-table.ts';
import { RECORD_EXPIRY } from '../resharding/build/record-merge.ts';
import { encodeKvHead, readKvHead, withoutHistory } from '../wire/kv/image-head.ts';
import { IMAGE_VERSION, sidecarPrefix } from '../wire/kv/layout.ts';
import { viewOf } from '../wire/kv/message-format.ts';
import { RESERVED_HOLD } from '../wire/kv/reserved-kinds.ts';

const US_PER_MS = 1000;

/**
 * Rewrites an image for a new cluster. The result keeps the machine's state and the log time, has no hold on its
 * messages, and issues revisions above `leastRevision`. If that rises with every restore, no revision repeats even when
 * one backup is restored twice. `machine` is the name of the built-in machine, or '' for a user's machine.
 */
export function rewriteImageForRestore(
  image: Iterator<Uint8Array>,
  machine: string,
  leastRevision: number,
  onSwitched?: () => void,
): Generator<Uint8Array> {
  return withoutPast(visitMessageEntries(image, expireHold), machine, leastRevision, onSwitched);
}

/**
 * Yields an image without the sessions' replies and the history for watches. Both hold deleted values, and no restore
 * uses them. Without `leastRevision`, the revisions and the identity of the history stay as they are.
 */
export function* withoutPast(
  chunks: Iterator<Uint8Array>,
  machine: string,
  leastRevision?: number,
  onSwitched?: () => void,
): Generator<Uint8Array> {
  // The lost cluster may have created its store after the backup, and issued revisions then.
  let addedStore = leastRevision === undefined ? [] : emptyStore(leastRevision);
  for (const [part, chunk] of imageParts(chunks, machine)) {
    // A shard may switch to a user's machine during a backup whose head names the kv machine.
    if (part === 'head' && machine === 'kv' && machineOfImage(chunk) !== undefined) onSwitched?.();
    if (part === 'own') yield* addedStore;
    if (part === 'own' || part === 'storeHead') addedStore = [];
    if (part === 'sessions') yield withoutSessions(chunk);
    else if (part === 'head') yield leastRevision === undefined ? chunk : restoredHead(chunk);
    else if (part === 'storeHead') yield withRevision(chunk, leastRevision);
    else if (part !== 'reply' && part !== 'history') yield chunk;
  }
  yield* addedStore;
}

const emptyStore = (revision: number): Uint8Array[] => [
  sidecarPrefix(),
  encodeKvHead({ version: IMAGE_VERSION, revision, calendarOffset: 0, keys: 0 }),
];

/** The empty session table keeps the counter for session ids, so that no id is issued twice. */
function withoutSessions(table: Uint8Array): Uint8Array {
  const none = new Uint8Array(8 * IMAGE_HEADER);
  none.set(table.subarray(0, 8));
  return none;
}

function withRevision(storeHead: Uint8Array, least: number | undefined): Uint8Array {
  const { revision } = readKvHead(storeHead);
  // A shard issues less than one revision per microsecond, so its revision stays below the wall-clock time in
  // microseconds, and a later restore starts above all of them. Refuse a revision that is already ahead of the clock:
  // adding a margin to it would make two restores of one backup issue the same revisions.
  if (least !== undefined && least <= revision) throw behindRevision(revision, least);
  return withoutHistory(storeHead, least ?? revision);
}

function behindRevision(revision: number, least: number): SynodError {
  const time = (us: number): string => new Date(Math.min(us / US_PER_MS, 8.64e15)).toISOString();
  return new SynodError(
    'ERR_SYNOD_BACKUP',
    `The data has revision ${revision}, which stands for ${time(revision)}, but the clock shows ${time(least)}, so fencing tokens could repeat. Correct the clock, wait until that time, or pass --min-revision with a number above every revision that was issued. Nothing was changed.`,
  );
}

/** Ends the hold of the backup that took this image. The key count has been written already, so the key must stay. */
function expireHold({ kind, header }: MessageEntry): void {
  if (kind === RESERVED_HOLD) viewOf(header).setBigInt64(4 * RECORD_EXPIRY, 1n, true);
}
