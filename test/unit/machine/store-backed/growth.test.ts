/** A full state judges a command by its effect: the shard's side. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { GROWTH_BY_EFFECT_FROM, RULES_14, rulesOf } from '../../../../src/base/rules.ts';
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import { atomicProtocol } from '../../../../src/machine-calls/atomic-calls.ts';
import { isRepetition, lookupOf } from '../../../../src/wire/kv/id-lookup.ts';
import { KV_ID_REUSED } from '../../../../src/wire/kv/layout.ts';
import { encodeRequest, REQUEST_REPLY_HEADER_BYTES } from '../../../../src/wire/kv/request.ts';
import { RequestNumbers } from '../../../../src/wire/kv/request-numbers.ts';
import { KV_MALFORMED } from '../../../../src/wire/kv/single-key.ts';
import { encodeTrial, FULL, NO_ROOM, OVERDRAWN } from '../../../../src/wire/kv/trial.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the steps are data
type Any = any;
type Step = [method: string, ...rest: unknown[]];

function run(state: Any, { steps }: { steps: Step[] }, context: Any): string {
  for (const [method, ...rest] of steps) {
    if (method === 'refuse') throw refusal('NO');
    if (method === 'call') context.call(rest[0], { type: 'run', steps: rest[1] });
    else if (method === 'catch') assert.throws(() => context.call(rest[0], { type: 'run', steps: rest[1] }));
    else (method in context ? context : state)[method](...rest);
  }
  return 'done';
}

const kind = defineMachine({
  state: 'store',
  apply: { run },
  onTimer() {},
  query: (state: Any) => state.list(),
} as Any);
const machine = combineMachines({ name: 'app', version: 1, transactions: 'partitioned', kinds: { '': kind } } as Any);
const [TEXT, LONG] = ['x'.repeat(100), 'x'.repeat(1000)];
const KEY = '{t}a';

function open(level = GROWTH_BY_EFFECT_FROM) {
  const replica = new AppliedMachine(machine as Any, { shards: 1 });
  replica.raiseRules(rulesOf(level, true));
  const encode = (steps: Step[], key = KEY) => replica.protocol.encodeCommand(key, { type: 'run', steps });
  replica.apply(
    encode([
      ['put', 'text', TEXT],
      ['put', 'long', LONG],
      ['put', 'n', 5],
      ['setTimer', 'old', 9000, TEXT],
    ]),
    encode([['put', 'long', LONG]], '{t}b'),
  );
  const request = (id: number, steps: Step[], fingerprint = 0) =>
    encodeRequest(new Uint8Array(16).fill(id), new Uint8Array(8).fill(fingerprint), 60_000, encode(steps)).slice();
  const passes = (payload: Uint8Array, fullness = FULL): boolean => {
    const [reply] = replica.apply(encodeTrial(payload, fullness));
    return !(reply.length === 1 && reply[0] === NO_ROOM);
  };
  const image = () => Buffer.concat(Array.from(replica.machine.snapshot(), (chunk) => chunk.slice()));
  const lookUp = (payload: Uint8Array): Uint8Array => {
    const query = lookupOf(payload, true) as Uint8Array;
    const bytes = new Uint8Array((query.length + 7) & ~7);
    bytes.set(query);
    const { queries } = replica.applier;
    queries.run(bytes, new Int32Array(bytes.buffer), 0, query.length, Number.MAX_SAFE_INTEGER);
    return queries.bytes.slice(0, queries.length);
  };
  return { replica, encode, request, passes, image, lookUp };
}

const SEND: Step = ['send', 'b', { type: 'run', steps: [] }];
const CASES: [name: string, passes: boolean, ...steps: Step[]][] = [
  ['nothing', true],
  ['a delete', true, ['delete', 'text']],
  ['a delete of nothing', true, ['delete', 'absent']],
  ['a value of the same size', true, ['put', 'n', 6]],
  ['a longer value', false, ['put', 'text', `${TEXT}x`]],
  ['a new value', false, ['put', 'new', 1]],
  ['a new value that is deleted again', true, ['put', 'new', LONG], ['delete', 'new']],
  ['a move', true, ['delete', 'text'], ['put', 'next', TEXT]],
  ['a move to a longer name', false, ['delete', 'text'], ['put', 'longer', TEXT]],
  ['a split into more records', false, ['delete', 'text'], ['put', 'a', 'x'.repeat(40)], ['put', 'b', 'x'.repeat(40)]],
  ['a new value for a delete of nothing', false, ['delete', 'absent'], ['put', 'a', 1]],
  ['a new timer', false, ['setTimer', 'new', 5]],
  ['a later timer', true, ['setTimer', 'old', 20_000, TEXT]],
  ['a timer with a longer value', false, ['setTimer', 'old', 20_000, LONG]],
  ['a timer that is cancelled again', true, ['setTimer', 'new', 5], ['cancelTimer', 'new']],
  ['a value for a timer', true, ['cancelTimer', 'old'], ['put', 'new', TEXT]],
  [
    'a timer that is cancelled twice',
    false,
    ['cancelTimer', 'old'],
    ['cancelTimer', 'old'],
    ['put', 'new', TEXT.repeat(3)],
  ],
  ['a delete that sets a timer', true, ['delete', 'long'], ['setTimer', 'new', 0]],
  ['a message', false, SEND],
  ['a job', false, ['enqueue', 'mail', 1]],
  ['a delete that sends and enqueues', true, ['delete', 'long'], SEND, ['enqueue', 'mail', 1]],
  ['a call that writes', false, ['call', 'b', [['put', 'new', 1]]]],
  ['a call that deletes', true, ['put', 'new', TEXT], ['call', 'b', [['delete', 'long']]]],
  ['a delete that is undone', false, ['put', 'new', 1], ['catch', 'b', [['delete', 'long'], ['refuse']]]],
  ['a write that is undone', true, ['catch', 'b', [['put', 'new', LONG], SEND, ['setTimer', 'new', 5], ['refuse']]]],
];

const test = suite('machine/store-backed/growth');

for (const [name, isPassing, ...steps] of CASES)
  test(`${name} is ${isPassing ? 'applied as in a state with room' : 'discarded'}, also after a restart`, () => {
    const [full, restarted, roomy] = [open(), open(), open()];
    restarted.replica.restart(machine as Any);
    roomy.replica.apply(...(isPassing ? [roomy.encode(steps)] : []));
    for (const { replica, passes, encode, image } of [full, restarted]) {
      assert.is(passes(encode(steps)), isPassing);
      if (isPassing)
        assert.equal([replica.replies, replica.writesDigests], [roomy.replica.replies, roomy.replica.writesDigests]);
      assert.ok(image().equals(roomy.image()));
    }
    for (const { replica, encode } of [full, roomy]) replica.apply(encode([['put', 'later', LONG]]));
    assert.ok(full.image().equals(roomy.image()), 'the next command is not judged, and commits only its own effects');
  });

test('a transaction is judged as a whole', () => {
  const { replica, passes } = open();
  const of = (...entries: [string, Step][]) =>
    atomicProtocol(replica.protocol).encodeCommand(
      '',
      entries.map(([key, step]) => [key, { type: 'run', steps: [step] }]),
    );
  assert.not(passes(of([KEY, ['delete', 'n']], ['{t}b', ['put', 'new', TEXT]])));
  assert.is((replica.read(KEY) as unknown[]).length, 3);
  assert.ok(passes(of([KEY, ['put', 'new', TEXT]], ['{t}b', ['delete', 'long']])));
  assert.equal(replica.read('{t}b'), []);
});

test('a refusal leaves no trace of its id or its sender, and a repetition gets its first reply', () => {
  const { replica, request, passes, image, lookUp } = open();
  const [first] = replica.apply(request(1, [['put', 'first', TEXT]]));
  const before = image();
  for (let id = 2; id < 20; id++) {
    const payload = request(id, [['put', 'new', TEXT]]);
    new RequestNumbers().stamp(payload);
    assert.not(passes(payload) || isRepetition(lookUp(payload)));
  }
  assert.equal(lookUp(request(1, [['put', 'first', LONG.repeat(9)]])), first);
  assert.is(lookUp(request(1, [], 1))[0], KV_ID_REUSED);
  assert.equal(replica.apply(encodeTrial(request(1, [['put', 'first', TEXT]]), OVERDRAWN)), [first]);
  assert.ok(image().equals(before));
  const [later] = replica.apply(request(2, [['put', 'new', TEXT]]));
  assert.is(replica.protocol.decodeReply(later.subarray(REQUEST_REPLY_HEADER_BYTES)), 'done');
});

test("an applied trial notes its sender's number like any request", () => {
  const [full, roomy] = [open(), open()];
  const payload = full.request(1, [['delete', 'text']]);
  new RequestNumbers().stamp(payload);
  assert.ok(full.passes(payload));
  roomy.replica.apply(payload);
  assert.is(full.replica.machine.store?.storeKeys(), roomy.replica.machine.store?.storeKeys());
});

test('the record of an id counts only in an overdrawn state, where a delete still pays for it', () => {
  const { encode, request, passes } = open();
  const steps: Step[] = [['put', 'n', 6], ['refuse'], ['delete', 'n']];
  assert.equal(
    steps.slice(0, 2).map((step, id) => passes(request(10 + id, [step]))),
    [true, true],
  );
  assert.ok(passes(encode([steps[0]]), OVERDRAWN) && passes(encode([steps[1]]), OVERDRAWN));
  assert.equal(
    steps.map((step, id) => passes(request(20 + id, [step]), OVERDRAWN)),
    [false, false, true],
  );
});

test('under earlier rules, a trial is malformed and changes nothing', () => {
  const { replica, encode, image } = open(RULES_14);
  const before = image();
  assert.is(replica.apply(encodeTrial(encode([['delete', 'text']]), FULL))[0][0], KV_MALFORMED);
  assert.ok(image().equals(before));
});

test.run();
