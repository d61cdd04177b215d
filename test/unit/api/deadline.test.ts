/** Waiting under a call's deadline and signal. */
import { getEventListeners } from 'node:events';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { limitsOf, onAbort, optionsWithin, waitWithin } from '../../../src/api/deadline.ts';
import { SynodError } from '../../../src/base/errors.ts';

const never = new Promise(() => {});
const codeOf = (work: Promise<unknown>) => work.catch((error) => error.code);

test('a wait ends with its work, its deadline or its signal, and gives up only in the last two cases', async () => {
  let givenUp = 0;
  const onGiveUp = () => void givenUp++;
  const stop = new AbortController();
  assert.is(await waitWithin(Promise.resolve(7), limitsOf({ signal: stop.signal }, 60_000), { onGiveUp }), 7);
  assert.is(getEventListeners(stop.signal, 'abort').length, 0);
  assert.is(givenUp, 0);
  assert.is(await codeOf(waitWithin(never, limitsOf({ timeout: 1 }, 60_000), { onGiveUp })), 'ERR_SYNOD_TIMEOUT');
  const late = () => new SynodError('ERR_SYNOD_UPGRADING', 'late');
  assert.is(await codeOf(waitWithin(never, limitsOf(undefined, 1), { late })), 'ERR_SYNOD_UPGRADING');
  const waiting = waitWithin(never, limitsOf({ signal: stop.signal }, Infinity), { onGiveUp });
  stop.abort();
  assert.is(await codeOf(waiting), 'ERR_SYNOD_ABORTED');
  assert.is(await codeOf(waitWithin(never, limitsOf({ signal: stop.signal }, 1), { onGiveUp })), 'ERR_SYNOD_ABORTED');
  assert.is(givenUp, 3);
});

test('a deadline beyond the longest timer does not fire before a short one', async () => {
  const short = codeOf(waitWithin(never, limitsOf({ timeout: 2 }, 0))).then(() => 'later');
  assert.is(await waitWithin(short, limitsOf({ timeout: 2 ** 31 + 1000 }, 0)), 'later');
});

test('the next step of a late call never gets the timeout 0', () => {
  assert.equal(optionsWithin(limitsOf({ timeout: -5 }, 0)), { timeout: 1 });
});

test('the listeners of a signal share one event listener', () => {
  const stop = new AbortController();
  const called: number[] = [];
  const cancels = Array.from({ length: 20 }, (_, i) => onAbort(stop.signal, () => called.push(i)));
  assert.is(getEventListeners(stop.signal, 'abort').length, 1);
  for (const cancel of cancels.slice(2)) cancel();
  stop.abort();
  assert.equal(called, [0, 1]);
});

test.run();
