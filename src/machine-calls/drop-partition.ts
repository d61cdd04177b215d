/** `dropPartition`, embedded or remote. One command drops the partition, and the call then waits for its sweep. */

import { setTimeout as sleep } from 'node:timers/promises';
import { show } from '../api/invalid.ts';
import { checkOptionNames } from '../api/option-names.ts';
import { type CallOptions, OPTION_NAMES } from '../api/options.ts';
import { isPartitionName } from '../api/partitions.ts';
import { SynodError } from '../base/errors.ts';
import { isPromise } from '../base/promises.ts';
import { encodeUtf8, readUtf8 } from '../base/utf8.ts';
import { type ByteHost, KvCalls, rejectedAsMalformed } from '../store/kv-calls.ts';
import { abortedIf, retry } from '../store/retrying.ts';
import { readAtomic } from '../wire/kv/decode.ts';
import { encodeAtomic, item } from '../wire/kv/encode.ts';
import { DONE, encodeOperation, OPERATION_BYTES } from '../wire/kv/message-commands.ts';
import { readNumbers } from '../wire/kv/message-format.ts';
import { OP_DROP, partitionKey, TAG_BYTES_MAX } from '../wire/kv/partition-format.ts';
import { RESERVED_RESTORE, RESERVED_SWEEP } from '../wire/kv/reserved-kinds.ts';
import { PHASE_LOADING, readState } from '../wire/kv/restore-format.ts';
import { KV_OK } from '../wire/kv/single-key.ts';

/** The first pause also dates every later message after the drop (machine/messages/generations). */
const POLL_MS_MIN = 2;
const POLL_MS_MAX = 50;

export function checkedTag(name: string): string {
  if (isPartitionName(name) && Buffer.byteLength(name) + 2 <= TAG_BYTES_MAX) return `{${name}}`;
  throw new SynodError(
    'ERR_SYNOD_KEY',
    `Invalid partition ${show(name)}: expected its name without braces, of at most ${TAG_BYTES_MAX - 2} bytes, as in 'acme'.`,
  );
}

export const needsPartitions = (call: string, remedy = ''): SynodError =>
  new SynodError('ERR_SYNOD_CONFIG', `${call} needs a machine with transactions: 'partitioned'.${remedy}`);

/** Decodes the answer of DROP_PATH to the result of `logDrop`. */
export const readDropAnswer = (body: Uint8Array): boolean => JSON.parse(readUtf8(body)).hadValues === true;

/** Logs the drop through a handle in the node's process. Once it has taken effect, tells whether it found any value. */
export async function logDrop(host: ByteHost, name: string, options?: CallOptions): Promise<boolean> {
  const tag = checkedTag(name);
  const calls = KvCalls.of(host);
  const step = calls.steps(options);
  // A known routing is not awaited, so that the drop keeps its place among the caller's commands.
  const routing = calls.routing(step());
  if ((isPromise(routing) ? await routing : routing).isPartitioned !== true)
    throw needsPartitions('dropPartition', ' To delete keys of the store, call clear.');
  const reply = await host.propose(tag, encodeOperation(OP_DROP, [], encodeUtf8(tag)), step());
  if (reply[0] === DONE) return readNumbers(reply, 1, OPERATION_BYTES)[0] === 1;
  throw rejectedAsMalformed();
}

/** `log` replaces `logDrop` for a caller in another process. */
export async function dropPartition(
  host: ByteHost,
  name: string,
  options: CallOptions | undefined,
  log = (): Promise<boolean> => logDrop(host, name, options),
): Promise<boolean> {
  checkOptionNames('dropPartition', options, OPTION_NAMES.call);
  const tag = checkedTag(name);
  const hadValues = await log();
  try {
    await awaitSettled(KvCalls.of(host), tag, options?.signal ?? undefined);
  } catch (cause) {
    const text = `The partition ${show(name)} is dropped, but the call ended before all its data was freed. That goes on by itself.`;
    throw new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', text, { cause });
  }
  return hadValues;
}

/**
 * Waits until the shard has swept the partition, has unpacked or discarded the pieces of a restore, whose number it
 * passes to `onPieces`, and has fired its overdue timers. That time grows with the partition, so only each look has a timeout.
 */
export async function awaitSettled(
  calls: KvCalls,
  tag: string,
  signal: AbortSignal | undefined,
  onPieces?: (left: number) => void,
): Promise<void> {
  const items = [RESERVED_SWEEP, RESERVED_RESTORE].map((kind) => item.get(partitionKey(kind, encodeUtf8(tag))));
  const look = () => calls.query(tag, () => encodeAtomic([], items), readAtomic, signal && { signal });
  const limits = { signal: abortedIf(() => signal?.aborted === true || calls.host.closeSignal?.aborted === true) };
  for (let pollMs = POLL_MS_MIN; ; pollMs = Math.min(2 * pollMs, POLL_MS_MAX)) {
    await sleep(pollMs);
    const [sweep, restore] = (await retry(calls, look, limits)).results;
    const state = restore.status === KV_OK ? readState(restore.value) : undefined;
    // Only a later restore can be loading.
    if (state !== undefined && state.phase !== PHASE_LOADING) onPieces?.(state.pieces);
    else if (sweep.status !== KV_OK) return;
  }
}
