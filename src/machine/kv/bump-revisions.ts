/**
 * Revisions that a restored cluster gives out are higher than all that the lost one may have: commands after the backup, or of members that are gone, took
 * some, and a fencing token must never come twice. So the image of a machine is rewritten before anybody starts from it: its revision rises, and its history
 * is forgotten, so that a watch which saw more than was kept begins again.
 *
 *   kv   head │ …          audit   five chunks of its own │ kv's          any other   mark │ kv's │ its own,  or its own alone
 */
import { assert } from '../../base/assert.ts';
import { fromWords, highWord } from '../../base/bits.ts';
import { SynodError } from '../../base/errors.ts';
import { AUDIT_CHUNKS } from './audit.ts';
import { DUMP_VERSION } from './machine.ts';
import { IMAGE_VERSION, IMAGE_VERSION_LATEST } from './protocol/layout.ts';
import { isMark } from './sidecar.ts';

const US_PER_MS = 1000;

/** Word of an image's head at which the last revision stands. */
const DUMP_REVISION = 1;
const REVISION = 2;
const FLOOR = 4;
const HISTORY_BYTES = 6;

/**
 * `chunks` as `snapshot()` of the machine `machine` gave them, one at a time; each is valid until the next is asked for. The new revision is `least` at
 * least: with one that rises, a backup that is restored twice gives out no token twice either.
 */
export function* bumpRevisions(machine: string, chunks: Iterable<Uint8Array>, least: number): Generator<Uint8Array> {
  const image = chunks[Symbol.iterator]();
  const next = (): Uint8Array | undefined => {
    const { value, done } = image.next();
    return done === true ? undefined : value;
  };
  if (machine === 'audit') for (let i = 0; i < AUDIT_CHUNKS; i++) yield present(next());
  if (machine !== 'kv' && machine !== 'audit') {
    const first = next();
    const isBeside = first !== undefined && isMark(first);
    if (first !== undefined) yield first;
    if (!isBeside) {
      for (let chunk = next(); chunk !== undefined; chunk = next()) yield chunk;
      return;
    }
  }
  const head = new Int32Array(present(next()).slice().buffer);
  const historyBytes = raise(head, least);
  yield new Uint8Array(head.buffer);
  for (let left = historyBytes; left > 0; ) left -= present(next()).length;
  for (let chunk = next(); chunk !== undefined; chunk = next()) yield chunk;
}

/** Changes the head of a kv image; returns the bytes of history behind it, which are to be left out. */
function raise(head: Int32Array, least: number): number {
  const [version, bytes = 0] = [head[0], head[HISTORY_BYTES]];
  assert(
    version === DUMP_VERSION || version === IMAGE_VERSION || version === IMAGE_VERSION_LATEST,
    'a kv image must have a known version',
  );
  const at = version === DUMP_VERSION ? DUMP_REVISION : REVISION;
  const revision = fromWords(head[at], head[at + 1]);
  // A shard issues less than one revision per microsecond, so the clock is above all that the lost cluster issued. No
  // number derived from the stored revision would do, because the next restore could derive the same one.
  if (least <= revision) throw behindRevision(revision, least);
  head.set([least | 0, highWord(least)], at);
  if (version === DUMP_VERSION) return 0;
  head.set([least | 0, highWord(least), 0], FLOOR);
  return bytes;
}

function behindRevision(revision: number, least: number): SynodError {
  const time = (us: number): string => new Date(us / US_PER_MS).toISOString();
  return new SynodError(
    'ERR_SYNOD_CONFIG',
    `The data has revision ${revision}, which stands for ${time(revision)}, but the clock shows ${time(least)}, so fencing tokens could repeat. Correct the clock, wait until that time, or pass --min-revision with a number above every revision that was issued. Nothing was changed.`,
  );
}

function present(chunk: Uint8Array | undefined): Uint8Array {
  assert(chunk !== undefined, 'a kv image must be complete');
  return chunk as Uint8Array;
}
