/** One replica's applier with a `defineMachine` machine, fed with batches as a leader would write them. */

import type { MachineIdentity } from '../../src/api/machine-identity.ts';
import type { MachineModule } from '../../src/api/state-machine.ts';
import { makeReplyMemory } from '../../src/machine/command-batch.ts';
import type { HostedOptions, HostedReply } from '../../src/machine/hosted-machine.ts';
import { KvSidecar } from '../../src/machine/hosting/sidecar.ts';
import type { Pager } from '../../src/machine/paging/pager.ts';
import { Applier } from '../../src/replica/apply/applier.ts';
import { ALLOWS_REQUESTS, stampBatch, stampDowntime } from '../../src/replica/apply/calendar-stamp.ts';
import { rulesRecord } from '../../src/replica/apply/rules-record.ts';
import { SessionTable } from '../../src/replica/apply/session-table.ts';
import type { TimeSlice } from '../../src/replica/apply/time-slice.ts';
import { RECORD_HEADER_BYTES, RECORD_TYPE_SHIFT, TYPE_SWITCH } from '../../src/rings/layout.ts';
import { type CallerDefinition, type TypedProtocol, typedProtocol } from '../../src/wire/typed-protocol.ts';
import { BatchWriter } from './batch-writer.ts';
import { runSteps } from './run-steps.ts';

type Defined = MachineModule & { definition: { version?: number } };

/** The calendar time at log time 0. */
export const START_MS = Date.UTC(2030, 0, 1);
const MEMORY = makeReplyMemory();

export class AppliedMachine {
  /** Returns what a machine gets if its test passes neither a slice nor a pager. */
  static defaults = (): [slice?: TimeSlice, pager?: Pager] => [];
  applier: Applier;
  machine = undefined as unknown as KvSidecar;
  readonly protocol: TypedProtocol;
  logTimeMs = 0;
  /** The time that has passed on the calendar but not in the log, as during an outage. */
  downtimeMs = 0;
  /** How much of that a batch without commands may take off the TTLs. */
  downMsMax = 0;
  allowsRequests = true;
  /** False for the batches of a leader that has a member of release 0.5. */
  hasCurrentRules = true;
  /** The digests of the writes and timers of the last batch's commands. */
  writesDigests: (number | undefined)[] = [];
  /** The replies to the last batch. */
  replies: Uint8Array[] = [];
  /** Called whenever a slot pauses. */
  onPause = (): void => {};
  readonly #slice: TimeSlice | undefined;
  readonly #pager: Pager | undefined;
  readonly #batch = new BatchWriter();
  #sessions = new SessionTable();
  #slot = 0;
  #number = 0;

  readonly #options: HostedOptions;
  readonly #identity: Omit<MachineIdentity, 'version'>;

  constructor(
    machine: Defined,
    options: Partial<HostedOptions> = {},
    identity: Partial<MachineIdentity> = {},
    slice?: TimeSlice,
    pager?: Pager,
  ) {
    [this.#slice, this.#pager] = (slice ?? pager) === undefined ? AppliedMachine.defaults() : [slice, pager];
    this.#identity = { kind: 'user', ...identity };
    this.#options = { groupId: 0, replicaIndex: 0, ...options };
    this.protocol = typedProtocol(machine.definition as CallerDefinition);
    this.applier = this.#create(machine);
    this.#applyBatch(this.#batch.begin(0).openSession(1, 0));
  }

  #create(machine: Defined): Applier {
    const options = this.#options;
    const declared = { ...this.#identity, version: machine.definition.version ?? 0 };
    const sidecar = new KvSidecar(machine.createMachine(options), options, declared);
    this.machine = sidecar;
    const apply = sidecar.apply.bind(sidecar);
    const note = (reply: HostedReply): void => {
      // A stored reply keeps its padding, which would otherwise hold what another replica has left in the buffer.
      reply.bytes.fill(0, reply.offset + reply.length, reply.offset + reply.length + 8);
      this.writesDigests.push(reply.writesDigest);
      this.replies.push(reply.bytes.slice(reply.offset, reply.offset + Math.min(reply.length, reply.capacity)));
    };
    sidecar.apply = (command, reply) => {
      apply(command, reply);
      const { steps } = command;
      if (steps === undefined) return void (this.#pager?.call.isInterrupted === true || note(reply));
      command.steps = (function* () {
        const result = yield* steps;
        note(reply);
        return result;
      })();
    };
    this.#sessions = new SessionTable();
    return new Applier(sidecar, this.#sessions, MEMORY, this.#slice, this.#pager);
  }

  /** Replaces the machine with a new instance of `machine` that is restored from a snapshot. */
  restart(machine: Defined): void {
    const image = Array.from({ [Symbol.iterator]: () => this.applier.image() }, (chunk) => chunk.slice());
    this.applier = this.#create(machine);
    runSteps(this.applier.restore(image.values()));
  }

  /** Loads the image of a shard that a resharding has built, which has no sessions. */
  loadImage(image: Uint8Array[]): void {
    runSteps(this.applier.restore(image.values()));
    this.logTimeMs = this.applier.logTimeMs;
    this.#number = 0;
    this.#applyBatch(this.#batch.begin(this.logTimeMs).openSession(1, 0));
  }

  /** Applies one batch, which may be empty. */
  apply(...payloads: Uint8Array[]): Uint8Array[] {
    const batch = this.#batch.begin(this.logTimeMs);
    for (const payload of payloads) batch.command(this.#sessions.findByNonce(1, 0), ++this.#number, payload);
    const { length } = batch;
    batch.padding(RECORD_HEADER_BYTES);
    stampBatch(batch.words, batch.offset, length, START_MS + this.logTimeMs + this.downtimeMs, this.hasCurrentRules);
    stampDowntime(batch.words, batch.offset, batch.length, this.downMsMax);
    // Earlier releases stamped the time alone.
    if (!this.allowsRequests) batch.words[((batch.offset + length) >> 2) + 1] &= ~ALLOWS_REQUESTS;
    this.replies = [];
    this.writesDigests = [];
    this.#applyBatch(batch);
    return this.replies;
  }

  propose(key: string, command: unknown): unknown {
    return this.protocol.decodeReply(this.apply(this.protocol.encodeCommand(key, command))[0]);
  }

  read(key: string, query: unknown = 0): unknown {
    const payload = this.protocol.encodeQuery(key, query);
    const bytes = new Uint8Array((payload.length + 7) & ~7);
    bytes.set(payload);
    this.applier.queries.run(bytes, new Int32Array(bytes.buffer), 0, payload.length, Number.MAX_SAFE_INTEGER);
    return this.protocol.decodeReply(this.applier.queries.bytes.slice(0, this.applier.queries.length));
  }

  /** Applies a switch to `version`, and calls `onPause` whenever the migration gives way to other work. */
  switchTo(version: number, { isEarlierRelease = false, onPause = (): void => {} } = {}): void {
    const calendarMs = isEarlierRelease ? undefined : START_MS + this.logTimeMs;
    this.#applySwitch({ ...this.#identity, version, calendarMs }, onPause);
  }

  /** Applies the record that raises the level of rules. Until then, the replica follows those of 0.6. */
  raiseRules(level: number): void {
    this.#applySwitch(rulesRecord(level));
  }

  #applySwitch(record: object, onPause?: () => void): void {
    const text = Buffer.from(JSON.stringify(record));
    const batch = this.#batch.begin(this.logTimeMs);
    const at = batch.offset + batch.length;
    batch.padding(RECORD_HEADER_BYTES + text.length);
    batch.words[(batch.offset >> 2) + 1] = 0;
    batch.words[(at >> 2) + 1] = TYPE_SWITCH << RECORD_TYPE_SHIFT;
    batch.bytes.set(text, at + RECORD_HEADER_BYTES);
    this.#applyBatch(batch, onPause);
  }

  #applyBatch({ bytes, words, offset, length }: BatchWriter, onPause = this.onPause): void {
    for (;;) {
      const { applier } = this;
      const isReady = this.#slice === undefined || applier.paged?.getReady(applier.isObservable) !== false;
      if (isReady) applier.applyValue(bytes, words, offset, length, this.#slot, true);
      if (isReady && applier.isObservable) break;
      onPause();
      this.#slice?.reset();
    }
    this.#slot += 1;
  }
}
