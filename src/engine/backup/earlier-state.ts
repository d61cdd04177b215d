/**
 * Chooses the slots at which the shards of a stopped node end, for a backup of an earlier state.
 *
 * For a time, each shard ends before its first later batch. The leaders' clocks differ, so the shards may then disagree
 * about a message (capture/message-channels.ts). The shard that is ahead moves back until they agree:
 *
 *   orphaned: the target ends before the delivery          lost: the source ends before it removed the message
 *
 * Each step undoes only what depends on something that the backup lacks, so the result is the latest consistent one.
 */
import {
  DELIVER_HEADER_BYTES,
  OP_DELIVER,
  OP_TRIM,
  OPERATION_BYTES,
  operationOf,
} from '../../api/wire/kv/message-commands.ts';
import { readNumbers } from '../../api/wire/kv/message-format.ts';
import { align, wordAt } from '../../base/bits.ts';
import { SynodError } from '../../base/errors.ts';
import type { GroupId, Slot } from '../../base/types.ts';
import type { Applier } from '../../replica/apply/applier.ts';
import {
  BATCH_HEADER_BYTES,
  COMMAND_HEADER_BYTES,
  RECORD_ALIGNMENT,
  RECORD_TYPE_SHIFT,
  RECORD_TYPE_WORD,
  TYPE_COMMAND,
} from '../../rings/layout.ts';
import { MessageChannels, type MessageEntry, visitMessageEntries } from '../capture/message-channels.ts';
import {
  earliestSlotsOf,
  type GenerationHistory,
  listSlots,
  listSpans,
  NodeHistory,
  showTime,
} from './node-history.ts';
import type { OfflineReplica } from './offline-replica.ts';
import { type Generation, runReplay, type ShardReplayer } from './shard-replay.ts';

const LONGER =
  'Choose a later one, try the directory of another node, or restore a backup. To keep more, raise rewindMs and rewindBytesMax.';

export interface StoredState {
  generation: Generation;
  /** The first slot of each shard that the state lacks. */
  ends: readonly Slot[];
  /** For a state that was chosen by time: the latest time up to which it has all the node's writes. */
  untilMs?: number;
  replay(shard: GroupId): Generator<void, Applier>;
}

const refusal = (text: string): SynodError => new SynodError('ERR_SYNOD_CONFIG', text);

function* replayTo(
  replayer: ShardReplayer,
  history: GenerationHistory,
  shard: GroupId,
  end: Slot,
): Generator<void, Applier> {
  const own = history.shards[shard];
  try {
    for (const base of own.basesOf(end)) {
      const applier = yield* replayer.replay(
        history.generation,
        shard,
        base,
        end,
        history.locator(shard),
        own.checkpoints,
      );
      if (applier !== undefined) return applier;
    }
  } finally {
    history.close();
  }
  throw new SynodError(
    'ERR_SYNOD_SNAPSHOT_DAMAGED',
    `The snapshots of shard ${shard} before slot ${end} are damaged. Use the directory of another node.`,
  );
}

/** Returns the state before the given slots. Throws ERR_SYNOD_CONFIG if the node cannot reach one of them. */
export function stateAtSlots(member: OfflineReplica, until: ReadonlyMap<number, Slot>): StoredState {
  const { home, replayer } = member;
  const unknown = [...until.keys()].find((shard) => shard >= home.shards);
  if (unknown !== undefined)
    throw refusal(
      `${home.directory} has no shard ${unknown}: its last shard is ${home.shards - 1}. Name each limit as shard:slot.`,
    );
  const history = new NodeHistory(home).at();
  const ends = member.reach().map(({ shard, held }) => {
    const end = until.get(shard) ?? Math.max(1, held);
    if (end > Math.max(1, held))
      throw refusal(`Shard ${shard} ends at slot ${held} in this directory, before ${end}. Choose an earlier slot.`);
    if (end >= member.chosenIn(shard) || history.shards[shard].basesOf(end).length > 0) return end;
    throw refusal(
      `${home.directory} no longer keeps slot ${end} of shard ${shard}. Its earliest slots are ${listSlots(earliestSlotsOf(history))}. ${LONGER}`,
    );
  });
  const replay = (shard: GroupId): Generator<void, Applier> =>
    ends[shard] >= member.chosenIn(shard)
      ? member.replay(shard, ends[shard])
      : replayTo(replayer, history, shard, ends[shard]);
  return { generation: home, ends, replay };
}

/** Returns the state at a time. Throws ERR_SYNOD_CONFIG if the node cannot reach it. */
export async function stateAtTime({ home, replayer, machine }: OfflineReplica, timeMs: number): Promise<StoredState> {
  if (timeMs > Date.now())
    throw refusal(`${showTime(timeMs)} is in the future. Check its time zone, or leave out --until.`);
  const node = new NodeHistory(home);
  const history = node.at(timeMs);
  const tooEarly = (): SynodError => {
    const limit = describeLimit(node, timeMs);
    return refusal(`${home.directory} cannot go back to ${showTime(timeMs)}. ${limit}. ${LONGER}`);
  };
  const ends = history.shards.map((shard) => shard.slotAt(timeMs) ?? -1);
  if (ends.includes(-1) || timeMs < history.firstBatchMs) throw tooEarly();
  const latestMs = history.shards.reduce((latest, shard) => Math.max(latest, shard.latestMs), 0);
  // The other members may have continued while this one was stopped or cut off.
  if (timeMs > latestMs && history === node.at() && home.voterIds.some((id) => id !== home.nodeId))
    throw refusal(
      `${home.directory} has no write after ${showTime(latestMs)}, so it may lack some before ${showTime(timeMs)}. ` +
        'Use the directory of a node that was up to date later. If the cluster was idle since then, choose that time.',
    );
  if (machine === '' && ends.length > 1 && !(await alignMessages(replayer, history, ends))) throw tooEarly();
  const untilMs = ends.reduce((least, end, shard) => Math.min(least, history.shards[shard].timeOf(end) - 1), timeMs);
  return {
    generation: history.generation,
    ends,
    untilMs,
    replay: (shard) => replayTo(replayer, history, shard, ends[shard]),
  };
}

/** Says what a node keeps, to someone who has asked for `timeMs` in vain. */
function describeLimit(node: NodeHistory, timeMs: number): string {
  const limitMs = node.earliestMs || node.at(0).firstBatchMs;
  if (!Number.isFinite(limitMs)) return 'It has no earlier state';
  const limit = showTime(limitMs);
  if (limitMs <= timeMs) return `It keeps the shards from ${limit} on, but not the messages that were under way then`;
  const spans = listSpans(node.earlierSpans);
  return spans === '' ? `The earliest time that it keeps is ${limit}` : `It keeps ${spans}, and from ${limit} on`;
}

/** Lowers `ends` until the shards agree about every message. Returns false if that needs a state that cannot be reached. */
async function alignMessages(replayer: ShardReplayer, history: GenerationHistory, ends: Slot[]): Promise<boolean> {
  const entries: MessageEntry[][] = [];
  for (let moved = new Set(ends.keys()); moved.size > 0;) {
    for (const shard of moved) {
      if (history.shards[shard].basesOf(ends[shard]).length === 0) return false;
      entries[shard] = readEntries(await runReplay(replayTo(replayer, history, shard, ends[shard])));
    }
    const channels = new MessageChannels();
    for (const [shard, own] of entries.entries()) for (const entry of own) channels.note(shard, entry);
    const wanted = channels.losses.map(({ source, target, lost, orphaned }) => {
      const delivered = channels.cursorOf(source, target).number;
      const [shard, sought] =
        lost > 0
          ? [source, { operation: OP_TRIM, peer: target, last: delivered }]
          : [target, { operation: OP_DELIVER, peer: source, last: delivered - orphaned }];
      return { shard, end: findFirstBeyond(replayer, history, shard, ends[shard], sought) };
    });
    moved = new Set(wanted.filter(({ shard, end }) => end < ends[shard]).map(({ shard }) => shard));
    for (const { shard, end } of wanted) ends[shard] = Math.min(ends[shard], end);
  }
  return true;
}

/** Copies the entries for messages out of a state. A channel is judged by the first bytes of their values. */
function readEntries(applier: Applier): MessageEntry[] {
  const entries: MessageEntry[] = [];
  const copy = ({ kind, header, key, value }: MessageEntry): void =>
    void entries.push({ kind, header: header.slice(), key: key.slice(), value: value.slice(0, 64) });
  for (const _chunk of visitMessageEntries(applier.image(), copy));
  return entries;
}

/** A command of the channel to or from `peer`, and the number of the last message that it may cover. */
interface Sought {
  operation: number;
  peer: GroupId;
  last: number;
}

/**
 * Searches backward from `end` for the earliest slot whose command covers too many messages, up to one that does not.
 * Returns `end` if there is none, as after a loss of writes, which no choice of slots repairs.
 */
function findFirstBeyond(
  { values }: ShardReplayer,
  history: GenerationHistory,
  shard: GroupId,
  end: Slot,
  sought: Sought,
): Slot {
  const locate = history.locator(shard);
  let first = end;
  for (let slot = end - 1; slot >= 0; slot--) {
    const found = locate(slot);
    if (found === undefined) break;
    const length = values.load(found.log, found.position);
    let covered = -1;
    for (
      let at = values.offset + BATCH_HEADER_BYTES;
      at < values.offset + length;
      at += align(values.words[at >> 2], RECORD_ALIGNMENT)
    ) {
      if (values.words[(at >> 2) + RECORD_TYPE_WORD] >>> RECORD_TYPE_SHIFT !== TYPE_COMMAND) continue;
      covered = Math.max(
        covered,
        lastCovered(values.bytes.subarray(at + COMMAND_HEADER_BYTES, at + values.words[at >> 2]), sought),
      );
    }
    if (covered > sought.last) first = slot;
    else if (covered >= 0 && first < end) break;
  }
  history.close();
  return first;
}

/** Returns the number of the last message that a command delivers or removes, or -1 if it is not of the sought kind. */
function lastCovered(command: Uint8Array, { operation, peer }: Sought): number {
  if (operationOf(command) !== operation) return -1;
  const [other, number, first] = readNumbers(command, 3, OPERATION_BYTES);
  if (other !== peer) return -1;
  if (operation === OP_TRIM) return number;
  let count = 0;
  for (let at = DELIVER_HEADER_BYTES; at < command.length; at += 4 + align(wordAt(command, at) >>> 0, 4)) count += 1;
  return count === 0 ? -1 : first + count - 1;
}
