/**
 * Loads the native addon and types its surface. Without it everything runs on the portable paths, slower, and says so.
 *
 *   native/build/<system>-<arch>.node, made here → prebuilds/<system>-<arch>.node, of the package → undefined
 */
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename, join } from 'node:path';
import { SynodError } from '../../base/errors.ts';
import {
  BATCH_COMMANDS_MAX,
  LOG_BLOCK_BYTES,
  LOG_SEGMENT_BYTES,
  LOG_SPARE_SEGMENTS_MAX,
  RUN_REPLY_BYTES,
  SUBMISSIONS_IN_FLIGHT_MAX,
} from '../../base/limits.ts';
import {
  COMMAND_HEADER_BYTES,
  COMMAND_NUMBER_HIGH_MASK,
  COMMAND_NUMBER_LOW_WORD,
  COMMAND_SESSION_WORD,
  DOORBELL_ASLEEP,
  DOORBELL_AWAKE,
  RECORD_ALIGNMENT,
  RECORD_HEADER_BYTES,
  RECORD_TYPE_SHIFT,
  REPLY_HEADER_BYTES,
  SESSION_INDEX_BITS,
  TYPE_COMMAND,
  TYPE_PADDING,
} from '../memory/layout.ts';
import { packageRoot } from '../module-url.ts';
import { ADDON_NAME } from '../os.ts';

/** Changes with the functions that the addon exports. */
const ABI = 13;

/** Constants that the addon is compiled with: native/generate-layout writes them into its header. */
export const NATIVE_LAYOUT: Readonly<Record<string, number>> = {
  LOG_BLOCK_BYTES,
  LOG_SEGMENT_BYTES,
  LOG_SPARE_SEGMENTS_MAX,
  SUBMISSIONS_IN_FLIGHT_MAX,
  DOORBELL_AWAKE,
  DOORBELL_ASLEEP,
  BATCH_COMMANDS_MAX,
  RUN_REPLY_BYTES,
  RECORD_ALIGNMENT,
  RECORD_HEADER_BYTES,
  RECORD_TYPE_SHIFT,
  TYPE_PADDING,
  TYPE_COMMAND,
  COMMAND_HEADER_BYTES,
  COMMAND_NUMBER_LOW_WORD,
  COMMAND_NUMBER_HIGH_MASK,
  COMMAND_SESSION_WORD,
  SESSION_INDEX_BITS,
  REPLY_HEADER_BYTES,
};

export interface PathProbe {
  /** O_DIRECT works there. */
  direct: boolean;
  /** MAP_SYNC works there: stores that leave the caches are durable. */
  dax: boolean;
  /** tmpfs or ramfs: nothing on it survives a power cut. */
  volatile: boolean;
  /** flock works there. */
  locks: boolean;
  freeBytes: number;
}

/** States of a link between processes. */
export const NATIVE_LINK_UP = 2;
export const NATIVE_LINK_CLOSED = 3;

/** What a peer on this host needs to map the mailbox of a shared-memory link. */
export interface SharedMailbox {
  pid: number;
  fd: number;
  capacity: number;
  nonce: Uint8Array;
}

export interface FabricStatus {
  state: 'opening' | 'ready' | 'failed';
  /** Why it failed. */
  why: string;
  provider?: string;
  /** Endpoints are connected; others only name their peer. */
  connections?: boolean;
  /** Arrivals are announced by remote completion data. */
  doorbell?: boolean;
  fence?: 'proven' | 'untested';
  mrMode?: number;
}

/** Links between processes; see native/src/mailbox. No call waits. `onWake` comes on the event loop of the thread that gave it. */
export interface LinkBinding {
  /** 1 taken, 0 no room. The bytes stay as they are until `linkReleased` counts the burst. */
  linkSend(link: number, id: number, offset: number, length: number, tag: number): number;
  /** 1 when a burst of `length` finds room; 0: it does not, and the waker calls when it does. */
  linkHasRoom(link: number, length: number): number;
  /** Bytes of whole bursts put into the region, each behind 64 bytes {length, tag}. */
  linkPoll(link: number, id: number, offset: number, size: number): number;
  /** Bursts sent whose bytes may be overwritten, counted from the start. */
  linkReleased(link: number): number;
  /** True: nothing is to be done, and the waker will call once when that changes. */
  linkArm(link: number): boolean;
  linkState(link: number): number;
  linkReason(link: number): number;
  linkClose(link: number): void;
  /** Tests: overwrites bytes of the peer's mailbox from outside. */
  linkScribble(link: number, offset: number, bytes: Uint8Array): number;
  shmOpen(capacity: number, spinNs: number): number;
  shmDescribe(link: number): SharedMailbox | number;
  shmAttach(link: number, pid: number, fd: number, nonce: Uint8Array, capacity: number, onWake?: () => void): number;
  /** Opens on a thread of its own; `onChange` when it is ready or has failed. */
  fabricOpen(provider: string, address: string, onChange: () => void): number;
  fabricStatus(domain: number): FabricStatus;
  fabricClose(domain: number): void;
  fabricLink(domain: number, capacity: number, onWake?: () => void): number;
  fabricOffer(link: number): Uint8Array | number;
  fabricMeet(link: number, offer: Uint8Array, isDialer: boolean): number;
  /** Nothing of the peer lands here any more; what landed can still be looked at. */
  fabricFence(link: number): number;
  /** Tests: the mailbox's bytes as they are. */
  fabricPeek(link: number, offset: number, target: Uint8Array): number;
  /** Bench: nanoseconds of a round trip, and per burst of a stream, between two pinned threads that poll bare mailboxes. */
  mailboxRoundTrip(length: number, rounds: number): number;
  mailboxStream(length: number, bursts: number): number;
}

/** A state machine in native code; gone once nothing refers to it. */
export interface NativeMachineState {
  readonly native: 'machine';
}

/** Queries the kv machines of one shard from an application thread. */
export interface NativeReader {
  readonly native: 'reader';
}

/** State machines in native code; see native/include/synod_machine.h. Results are what the machine returned. */
export interface MachineBinding {
  /** A ready-made one by name, or that of a shared library by its path; a text says why there is none. */
  machineOpen(name: string, group: number, replica: number): NativeMachineState | string;
  /**
   * Where batches come from and replies go: memory that the caller keeps. `shared`: log time in; what `apply` returned, the offset behind the last
   * reply, and the log time at which the machine is due, out.
   */
  machineBind(
    machine: NativeMachineState,
    offsets: Int32Array,
    lengths: Int32Array,
    sessions: Int32Array,
    numbers: Float64Array,
    replies: Uint8Array,
    shared: Float64Array,
  ): void;
  /** Returns how many commands were answered; the first reply goes to `offset`. */
  machineApply(machine: NativeMachineState, bytes: Uint8Array, count: number, offset: number): number;
  /**
   * For `machineApplyRuns`, once a machine is bound: ids of the sessions and the numbers that they applied last, and room for runs, three words each: place of
   * the session, commands, words of their replies. A command that begins with `mark` ends a call, unless `mark` is empty.
   */
  machineBindSessions(
    machine: NativeMachineState,
    ids: Int32Array,
    last: Float64Array,
    runs: Int32Array,
    mark: Uint8Array,
  ): void;
  /**
   * Applies the commands of a value from byte `from` on, until one is out of turn, another kind of record comes, or `end`; returns where it stopped. `shared`
   * besides: the digest, in and out, and how many runs there were, out.
   */
  machineApplyRuns(machine: NativeMachineState, bytes: Uint8Array, from: number, end: number): number;
  machineQuery(
    machine: NativeMachineState,
    bytes: Uint8Array,
    offset: number,
    length: number,
    logTimeMs: number,
    answer: Uint8Array,
    capacity: number,
  ): number;
  /** Answers the queries that follow each other, and moves `places` on; returns how many. */
  machineQueryRun(
    machine: NativeMachineState,
    queries: Uint8Array,
    replies: Uint8Array,
    answer: Uint8Array,
    places: Int32Array,
    logTimeMs: number,
  ): number;
  /** Attaches the built-in kv machine to the read window of its replica. Other machines are never shared. */
  machineShare(machine: NativeMachineState, windowId: Int32Array): void;
  /** Shows the state after `position` slots to readers, until the machine next changes. */
  machinePublish(machine: NativeMachineState, position: number, logTimeMs: number): void;
  /** Queries are read from the start of `memory`. The caller keeps `memory` and `seen` alive while it uses the reader. */
  readerOpen(memory: Uint8Array, answerAt: number, seen: Float64Array, windowIds: readonly Int32Array[]): NativeReader;
  /** Runs a get at or after position `seen[0]`, which it raises. Returns the answer's length, or -1 to use the lane. */
  readerQuery(reader: NativeReader, queryBytes: number): number;
  machineFreeze(machine: NativeMachineState): number;
  machineRead(machine: NativeMachineState, chunk: Uint8Array): number;
  machineThaw(machine: NativeMachineState): void;
  machineKept(machine: NativeMachineState): number;
  /** Without a chunk an image begins; an empty one ends it. */
  machineRestore(machine: NativeMachineState, chunk?: Uint8Array): number;
  /** Returns the log time at which the machine is due next. */
  machineElapse(machine: NativeMachineState, logTimeMs: number): number;
}

/** What the addon exports; results below 0 are -errno. Memory is named by the id that `attach` gave in this thread. */
export interface NativeBinding extends LinkBinding, MachineBinding {
  abi(): number;
  /** `layoutVersion` of the constants that it was compiled with. */
  layoutVersion(): number;
  /** `isKeptByCaller`: the addon does not keep the memory; whoever names the id holds the buffer. */
  attach(view: Uint8Array, isKeptByCaller?: boolean): number;
  detach(id: number): void;
  copy(source: number, sourceOffset: number, target: number, targetOffset: number, size: number): void;
  crc32c(id: number, offset: number, length: number, seed: number): number;
  /** 0 woken, 1 timed out, 2 the word differed. */
  park(id: number, word: number, expected: number, timeoutUs: number): number;
  /** Looks at the word for so long; one of SPIN_* in platform/addon/spinning-waker. */
  spin(id: number, word: number, expected: number, spinUs: number): number;
  wake(id: number, word: number, count: number): void;
  /** Monotonic milliseconds into Float64 `index` of the region. */
  clockMs(id: number, index: number): void;
  adviseHuge(id: number): void;
  probePath(path: string): PathProbe;
  /** `mayUseRing`: io_uring, where the kernel permits it. */
  logOpen(directory: string, mode: 'dax' | 'direct' | 'buffered', mayUseRing: boolean): number;
  /** How bytes reach the medium, for people. */
  logMeans(log: number): string;
  logAttach(log: number, chunk: number, id: number): number;
  logBind(log: number, id: number, durableWord: number, errorWord: number, doorbellWord: number): number;
  logOpenSegment(log: number, base: number, header: Uint8Array): number;
  /** 0 once the segment is open, -EAGAIN while a thread is at it: ask again; the doorbell rings at the end. */
  logOpenAhead(log: number, base: number, header: Uint8Array): number;
  /** The segment's file may be used again. */
  logRetire(log: number, base: number): void;
  logSubmit(log: number, chunk: number, offset: number, size: number, segment: number, alone: boolean): number;
  logRead(log: number, position: number, target: Uint8Array, offset: number, size: number): number;
  /** Begins to write [from, end) of a file where no log of the process is busy. 0 or -errno. */
  imageBegin(path: string, from: number, end: number): number;
  /** Blocks until [from, end) is written, giving way to the logs of the process unless it is urgent; a flush of the file comes last. 0 or -errno. */
  imageFlush(path: string, from: number, end: number, isUrgent: boolean): number;
  /** Waits until nothing is in flight, then closes; idempotent. */
  logClose(log: number): void;
  /** The same for the log that some thread of this process left open in a directory. */
  logCloseDirectory(directory: string): void;
}

export interface NativeLoad {
  binding: NativeBinding | undefined;
  /** Why there is none, or which file was loaded. */
  reason: string;
}

/** The addon where it has logs, images and links, which exist on Linux alone; elsewhere it is memory, checksums, parking and the clock. */
export function linuxPart(binding: NativeBinding | undefined): NativeBinding | undefined {
  return binding !== undefined && 'logOpen' in binding ? binding : undefined;
}

/** Loads the addon once per thread. With 'required' its absence is ERR_SYNOD_CONFIG. */
export function loadNative(mode: 'auto' | 'required' | 'off'): NativeLoad {
  if (mode === 'off') return { binding: undefined, reason: 'switched off' };
  const load = tryLoad();
  if (load.binding === undefined && mode === 'required') {
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `native: 'required', but the addon cannot be loaded (${load.reason}): run npm run build with a C++17 compiler, or use 'auto'.`,
    );
  }
  return load;
}

function tryLoad(): NativeLoad {
  const root = packageRoot();
  const require = createRequire(import.meta.url);
  let reason = `there is no ${ADDON_NAME}`;
  for (const file of [join(root, 'native', 'build', ADDON_NAME), join(root, 'prebuilds', ADDON_NAME)]) {
    if (!existsSync(file)) continue;
    try {
      const binding = require(file) as NativeBinding;
      const mismatch = mismatchOf(binding);
      if (mismatch === '') return { binding, reason: file };
      reason = `${file} ${mismatch}: build it anew`;
    } catch (error) {
      reason = String(error);
    }
  }
  return { binding: undefined, reason };
}

/** Which code moves bytes here, in one line. */
export function describeNative({ binding, reason }: NativeLoad): string {
  if (binding !== undefined) return `native addon ${basename(reason)}`;
  return `TypeScript paths, slower (native addon: ${reason})`;
}

/** What keeps an addon that loads from being used; '' when nothing does. */
export function mismatchOf(binding: Pick<NativeBinding, 'abi' | 'layoutVersion'>): string {
  const abi = binding.abi();
  if (abi !== ABI) return `has ABI ${abi}, ${ABI} is needed`;
  return binding.layoutVersion() === layoutVersion(NATIVE_LAYOUT) ? '' : 'was compiled with other constants';
}

/** A positive number that tells layouts apart: FNV-1a over names and values. */
export function layoutVersion(layout: Readonly<Record<string, number>>): number {
  let hash = 0x811c9dc5;
  for (const [name, value] of Object.entries(layout))
    for (const byte of Buffer.from(`${name}=${value};`)) hash = Math.imul(hash ^ byte, 0x01000193);
  return hash & 0x7fffffff;
}
