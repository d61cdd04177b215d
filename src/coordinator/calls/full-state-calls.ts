/**
 * Handles the commands that may grow a full state.
 *
 *   for a store-backed machine, and `mayGrow` is silent ─▶ the log, as a trial ─▶ its reply, or the refusal
 *   any other with an id                                ─▶ a read of the id    ─▶ the first reply, or the refusal
 *   any other                                           ─▶ the refusal
 *
 * A refused trial costs a log entry and a run of its handler. While many trials wait, the commands of a handler whose last
 * trial was refused therefore get only one at a time. A flood then takes bounded memory, and delays the other commands by a
 * bounded time.
 */

import { BYTES_RECEIVER, newPromise, type Receiver, takeResolve } from '../../api/calls.ts';
import type { CallOptions } from '../../api/options.ts';
import type { SynodError } from '../../base/errors.ts';
import { LANE_READS, LANE_WRITES } from '../../rings/layout.ts';
import { isRepetition, lookupOf } from '../../wire/kv/id-lookup.ts';
import { encodeTrial, FULL, OVERDRAWN, TRIAL_PREFIX_BYTES } from '../../wire/kv/trial.ts';
import type { CallTracer } from '../../wire/tracing.ts';
import type { Proposals } from './proposals.ts';
import type { Router } from './router.ts';

/** The trials of one shard are many from this size on. Each counts at least TRIAL_BYTES_MIN, so 1,024 are many too. */
const CROWDED_BYTES = 1 << 22;
const TRIAL_BYTES_MIN = 1 << 12;

export interface FullStatePorts {
  router: Pick<Router, 'mayGrow' | 'isOverdrawn'>;
  tracer: Pick<CallTracer, 'send'>;
  isKvBeside: boolean;
  takesTrials(shard: number): boolean;
  /** It throws if the lane cannot be opened. */
  laneOf(kind: number, shard: number): Proposals;
}

export interface RefusedCall<C = unknown> {
  bytes: Uint8Array;
  receiver: Receiver<C>;
  context: C;
  options?: CallOptions | undefined;
}

interface ShardTrials {
  /** The size of the trials that have no outcome yet. */
  waitingBytes: number;
  /** Their number for each of the machine's handlers. */
  waiting: Map<unknown, number>;
  /** The handlers whose last trial was refused. */
  refused: Set<unknown>;
}

const noTrials = (): ShardTrials => ({ waitingBytes: 0, waiting: new Map(), refused: new Set() });

const isFlood = ({ waitingBytes, waiting, refused }: ShardTrials, handler: unknown): boolean =>
  waitingBytes >= CROWDED_BYTES && refused.has(handler) && waiting.get(handler) !== 0;

export class FullStateCalls {
  readonly #ports: FullStatePorts;
  readonly #trials = new Map<number, ShardTrials>();

  constructor(ports: FullStatePorts) {
    this.#ports = ports;
  }

  /** Takes a new call for which the router has returned `refusal`. Every outcome goes to its receiver. */
  send<C>(shard: number, call: RefusedCall<C>, refusal: SynodError): void {
    const { bytes, receiver, context, options } = call;
    const growth = this.#ports.router.mayGrow(bytes);
    const trials = this.#trials.getOrInsertComputed(shard, noTrials);
    if (typeof growth === 'boolean' || isFlood(trials, growth.handler)) {
      this.#refuse(shard, call, refusal);
      return;
    }
    const lane = this.#laneFor(LANE_WRITES, shard, call);
    if (lane === undefined) return;
    const trial = this.#wrap(lane, bytes, refusal);
    if (trial === undefined) this.#refuse(shard, call, refusal);
    else
      this.#ports.tracer.send(
        'propose',
        lane,
        trial,
        counted(receiver, trials, growth.handler, trial.length),
        context,
        options,
      );
  }

  /** Like `send`, but returns undefined instead of letting a trial wait for space in the lane. */
  tryPropose(shard: number, bytes: Uint8Array, refusal: SynodError): Promise<Uint8Array> | undefined {
    const reply = newPromise<Uint8Array>();
    const call = { bytes, receiver: BYTES_RECEIVER, context: takeResolve<Uint8Array>() };
    const lane = this.#laneFor(LANE_WRITES, shard, call);
    if (lane === undefined) return reply;
    const trial = this.#trialOf(lane, bytes, refusal);
    if (trial !== undefined) return lane.tryPropose(trial);
    this.#refuse(shard, call, refusal);
    return reply;
  }

  /** Treats the calls that wait for `lane` when the state fills up like new ones. */
  attach(lane: Proposals): void {
    lane.whenFull = {
      trialOf: (command, refusal) => this.#trialOf(lane, command, refusal),
      refuse: (call, refusal) => {
        const timeout = call.deadline - performance.now();
        this.#refuse(lane.shard, { ...call, options: Number.isFinite(timeout) ? { timeout } : undefined }, refusal);
      },
    };
  }

  #trialOf(lane: Proposals, command: Uint8Array, refusal: SynodError): Uint8Array | undefined {
    return typeof this.#ports.router.mayGrow(command) === 'boolean' ? undefined : this.#wrap(lane, command, refusal);
  }

  #wrap(proposals: Proposals, command: Uint8Array, refusal: SynodError): Uint8Array | undefined {
    const { shard, lane } = proposals;
    if (!this.#ports.takesTrials(shard)) return undefined;
    if (TRIAL_PREFIX_BYTES + command.length > lane.payloadBytesMax) return undefined;
    proposals.trialRefusal = refusal;
    return encodeTrial(command, this.#ports.router.isOverdrawn(shard) ? OVERDRAWN : FULL);
  }

  /** Fails a call with `refusal`, unless it repeats an id. Its bytes are needed only until this returns. */
  #refuse<C>(shard: number, call: RefusedCall<C>, refusal: SynodError): void {
    const { bytes, receiver, context, options } = call;
    const lookup = lookupOf(bytes, this.#ports.isKvBeside);
    if (lookup === undefined) receiver.fail(context, refusal);
    else this.#laneFor(LANE_READS, shard, call)?.send(lookup, unlessNew(receiver, refusal), context, options);
  }

  /** Fails the call if it returns undefined. */
  #laneFor<C>(kind: number, shard: number, { receiver, context }: RefusedCall<C>): Proposals | undefined {
    try {
      return this.#ports.laneOf(kind, shard);
    } catch (error) {
      receiver.fail(context, error);
      return undefined;
    }
  }
}

/** Returns the receiver of one trial, which counts in `trials` until it has an outcome. */
function counted<C>(receiver: Receiver<C>, trials: ShardTrials, handler: unknown, length: number): Receiver<C> {
  const size = Math.max(length, TRIAL_BYTES_MIN);
  const count = (change: number): void => {
    trials.waitingBytes += change * size;
    trials.waiting.set(handler, (trials.waiting.get(handler) ?? 0) + change);
  };
  count(1);
  return {
    reply(context, bytes, offset, replyLength) {
      count(-1);
      trials.refused.delete(handler);
      receiver.reply(context, bytes, offset, replyLength);
    },
    fail(context, error) {
      count(-1);
      if ((error as SynodError).code === 'ERR_SYNOD_STATE_FULL') trials.refused.add(handler);
      receiver.fail(context, error);
    },
    isGone: (context) => receiver.isGone?.(context) === true,
  };
}

function unlessNew<C>(receiver: Receiver<C>, refusal: SynodError): Receiver<C> {
  return {
    reply(context, bytes, offset, length) {
      if (isRepetition(bytes, offset)) receiver.reply(context, bytes, offset, length);
      else receiver.fail(context, refusal);
    },
    fail: (context, error) => receiver.fail(context, error),
    isGone: (context) => receiver.isGone?.(context) === true,
  };
}
