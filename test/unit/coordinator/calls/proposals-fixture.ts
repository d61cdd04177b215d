/** Calls by promise over a group without threads, and what became of them. */
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { Proposals } from '../../../../src/coordinator/calls/proposals.ts';
import { FakeGroup } from './fake-group.ts';

export const NO_TIMEOUT = 0;
export const WAITING_MAX = 1000;
export const SMALL_LANE = 1 << 12;
export const BIG = 512;
/** Commands of BIG bytes that a SMALL_LANE holds. */
export const FITTING = 7;

export interface Fixture {
  group: FakeGroup;
  proposals: Proposals;
  /** Why nothing is taken for now. */
  refusal: SynodError | undefined;
  lacksRoom?: (command: Uint8Array) => SynodError | undefined;
}

export function open(laneBytes = 1 << 16, timeoutMs = NO_TIMEOUT, waitingMax = WAITING_MAX): Fixture {
  const group = new FakeGroup();
  const lane = group.lane('writes', laneBytes);
  group.elect(0);
  lane.route(0, group.serial);
  const proposals = new Proposals(
    lane,
    timeoutMs,
    waitingMax,
    (bytes) => fixture.refusal ?? (bytes && fixture.lacksRoom?.(bytes)),
  );
  const fixture: Fixture = { group, proposals, refusal: undefined };
  group.work();
  proposals.poll();
  assert.ok(lane.isOpen);
  return fixture;
}

/** Resolves once the microtasks of this job, and those that they queue, have run. */
export const jobEnd = (): Promise<void> => Promise.resolve().then(() => new Promise(process.nextTick));

export async function settle({ group, proposals }: Fixture): Promise<void> {
  do {
    await jobEnd();
    group.work();
  } while (proposals.poll() > 0);
  await turn();
}

/** Sends what was proposed; a worker takes it, and does not answer yet. */
export async function taken({ group }: Fixture): Promise<void> {
  await jobEnd();
  group.take();
}

/** What became of a promise so far. */
export function watch(promise: Promise<Uint8Array>): { outcome: string } {
  const seen = { outcome: 'pending' };
  promise.then(
    (reply) => {
      seen.outcome = `reply of ${reply.length}`;
    },
    (error: unknown) => {
      seen.outcome = error instanceof SynodError ? error.code : String(error);
    },
  );
  return seen;
}

export const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);
/** A command too long to slip into what a full lane has left. */
export function big(first = 0): Uint8Array {
  const command = new Uint8Array(BIG);
  command[0] = first;
  return command;
}
export const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Waits until `deadlineMs` from now has surely passed on the clock that deadlines use. */
export async function passes(deadlineMs: number): Promise<void> {
  const end = performance.now() + deadlineMs + 1;
  while (performance.now() < end) await turn();
}
