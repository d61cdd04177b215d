/** Each call gets its own answer, once, whether or not it shares a promise with others. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { SESSION_INFLIGHT_MAX } from '../../../../src/base/limits.ts';
import { PendingCalls } from '../../../../src/engine/calls/pending-calls.ts';

const late = (): SynodError => new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', 'late');
const reply = (n: number): Uint8Array => Uint8Array.of(n);
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

type Outcomes = (number | string | undefined)[];

/** What became of each call so far: its answer, or its code. */
function join(settlers: PendingCalls, first: number, count: number, deadline = 1): Outcomes {
  const seen: Outcomes = new Array(count).fill(undefined);
  for (let i = 0; i < count; i++)
    settlers.join(first + i).then(
      ([byte]) => {
        seen[i] = byte;
      },
      ({ code }) => {
        seen[i] = code;
      },
    );
  settlers.sent(first, count, deadline);
  return seen;
}

const test = suite('settlers');

test('plain calls get their own answers, also where they fill several gates and numbers wrap', async () => {
  const settlers = new PendingCalls();
  const first = SESSION_INFLIGHT_MAX - 70;
  const seen = join(settlers, first, 150);
  const more = join(settlers, first + 150, 2);
  for (let n = 0; n < 100; n++) settlers.settle(first + n, n === 7 ? late() : reply(n));
  await turn();
  assert.equal([seen[0], seen[7], seen[63], seen[64]], [0, 'ERR_SYNOD_OUTCOME_UNKNOWN', 63, undefined]);
  for (let n = 100; n < 152; n++) settlers.settle(first + n, reply(n));
  await turn();
  assert.equal([seen[64], seen[149], more], [64, 149, [150, 151]]);
});

test('a call with functions of its own stands among plain ones', async () => {
  const settlers = new PendingCalls();
  const told: unknown[] = [];
  const before = join(settlers, 1, 1);
  settlers.add(2, { resolve: ([byte]) => told.push(byte), reject: ({ code }) => told.push(code), deadline: 5 });
  const behind = join(settlers, 3, 1, 9);
  assert.is(settlers.expire(4, late), 5);
  assert.is(settlers.expire(5, late), 9);
  for (const n of [1, 2, 3]) settlers.settle(n, reply(n));
  await turn();
  const unknown = 'ERR_SYNOD_OUTCOME_UNKNOWN';
  assert.equal([before, told, behind], [[unknown], [unknown], [3]]);
});

test('who is taken from his number is answered apart from it, before others of his gate or after them', async () => {
  const settlers = new PendingCalls();
  const seen = join(settlers, 1, 3);
  const last = settlers.remove(3);
  assert.is(last.deadline, 1);
  last.reject(late());
  const second = settlers.remove(2);
  settlers.settle(2, reply(99));
  settlers.settle(1, reply(1));
  await turn();
  assert.equal(seen, [undefined, undefined, undefined]);
  second.resolve(reply(2));
  await turn();
  assert.equal(seen, [1, 2, 'ERR_SYNOD_OUTCOME_UNKNOWN']);
});

test('a failure ends all calls, sent or not, and answers that follow are nobody’s', async () => {
  const settlers = new PendingCalls();
  const seen = join(settlers, 1, 1);
  const unsent = settlers.join(2).catch(({ code }) => code);
  settlers.fail(late());
  settlers.settle(1, reply(1));
  await turn();
  assert.equal([...seen, await unsent], ['ERR_SYNOD_OUTCOME_UNKNOWN', 'ERR_SYNOD_OUTCOME_UNKNOWN']);
});

test.run();
