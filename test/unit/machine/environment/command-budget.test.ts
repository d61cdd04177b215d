/** Runaway loops end at the budget, and the largest commands within the other limits fit it. */
import { throws } from 'node:assert/strict';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_RULES, RULES_13, rulesOf } from '../../../../src/base/rules.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import { atomicProtocol } from '../../../../src/machine-calls/atomic-calls.ts';
import { withWarnings } from '../../../support/machine-warnings.ts';
import { MessageShard } from '../../../support/message-shards.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: each test brings handlers of its own
type Any = any;
type Work = (state: Any, context: Any) => unknown;

const test = suite('machine/environment/command-budget');
const BUG = { code: 'ERR_SYNOD_MACHINE_BUG' };
const BILLION = 1e9;
const LARGE = 'x'.repeat(60_000);
/** So many of them exceed the budget. */
const TOO_MANY_LARGE = 2300;

/** The commands and timers name the function that they run. */
const works: Work[] = [];
const job = (work: Work): { type: 'run'; at: number } => ({ type: 'run', at: works.push(work) - 1 });
const definition = {
  name: 'budget',
  state: 'store',
  transactions: true,
  apply: { run: (state: Any, { at }: Any, context: Any) => works[at](state, context) },
  onTimer: (state: Any, { value }: Any, context: Any) => value?.at !== undefined && works[value.at](state, context),
  query: (state: Any) => state.list('').length,
};
const machine = defineMachine({ ...definition, version: 1 } as Any);

function open(rules = LATEST_RULES): MessageShard {
  const shard = new MessageShard(machine, 0, 1);
  shard.switchTo(1);
  shard.raiseRules(rules);
  return shard;
}

function times(count: number, step: (i: number) => unknown): void {
  for (let i = 0; i < count; i++) step(i);
}

function catching(step: () => unknown): void {
  try {
    step();
  } catch {
    // reason: the handlers under test go on after an error.
  }
}

const setLargeTimers =
  (count: number): Work =>
  (_state, { setTimer }) =>
    times(count, (i) => setTimer(`t${i}`, 1e6, LARGE));

test('a loop of a billion steps is a bug, changes nothing, and leaves the next command its whole budget', () => {
  const loops: [most: number, step: (state: Any, context: Any, i: number) => unknown][] = [
    [1 << 17, (state, _context, i) => state.put(`seat/${i}`, 1)],
    [1 << 17, (state, _context, i) => state.delete(`seat/${i}`)],
    [1 << 19, (_state, { setTimer }, i) => setTimer(`t${i}`, 1)],
    [1 << 24, (state, _context, i) => state.put('same', i)],
  ];
  const shard = open();
  for (const [most, step] of loops) {
    let steps = 0;
    const loop = job((state, context) => times(BILLION, (i) => step(state, context, (steps = i))));
    throws(() => shard.propose('hall', loop), BUG);
    assert.ok(steps > 0.9 * most && steps <= most, `${steps} steps`);
    assert.equal([shard.read('hall'), shard.machine.dueMs()], [0, Number.POSITIVE_INFINITY]);
  }
  shard.propose(
    'hall',
    job((state) => state.put('seat', 1)),
  );
  assert.is(shard.read('hall'), 1);
});

test('the log names the budget and the remedy', () => {
  const [shard, warnings] = withWarnings(open);
  throws(() => shard.propose('hall', job(setLargeTimers(BILLION))), BUG);
  assert.match(warnings.join(), /exceed its budget of 128 MiB\. Split it\./);
});

test('the most writes and messages that 0.13 accepts fit in one command, beside 20,000 timers', () => {
  const fill = (writes: number, timers: number) =>
    job((state, { send, setTimer }) => {
      times(writes, (i) => state.delete(i.toString(36).padStart(3, '0')));
      let sent = 0;
      catching(() => times(BILLION, (i) => (sent = i) >= 0 && send('b', 0)));
      times(timers, (i) => setTimer(`t${i}`, 1e6));
      return sent;
    });
  // Each of these writes takes 32 bytes of the limit.
  const most = 32_639;
  const [earlier, latest] = [open(rulesOf(RULES_13, true)), open()];
  throws(() => earlier.propose('a', fill(most + 1, 0)), BUG);
  const sent = earlier.propose('a', fill(most, 0)) as number;
  assert.is(sent, Math.floor((1 << 24) / 92));
  assert.is(latest.propose('a', fill(most, 20_000)), sent);
  assert.is(latest.messages.outbox.pending, sent);
});

test('2,000 large timers fit, and earlier rules have no budget', () => {
  const setAndRefuse = (count: number) =>
    job((state, context) => {
      setLargeTimers(count)(state, context);
      throw refusal('FITS');
    });
  throws(() => open().propose('a', setAndRefuse(2000)), { machineCode: 'FITS' });
  throws(() => open().propose('a', setAndRefuse(TOO_MANY_LARGE)), BUG);
  throws(() => open(rulesOf(RULES_13, true)).propose('a', setAndRefuse(TOO_MANY_LARGE)), { machineCode: 'FITS' });
});

test('overwritten values are refunded, also within and across nested calls', () => {
  const shard = open();
  const many = job((state) => times(200_000, (i) => state.put('count', i)));
  const large = job((state) => times(TOO_MANY_LARGE, () => state.put('text', LARGE)));
  const once = job((state) => state.put('text', LARGE));
  const repeated = job((_state, { call }) => times(TOO_MANY_LARGE, () => call('c', once)));
  for (const command of [many, large, repeated]) {
    shard.propose('a', command);
    shard.propose(
      'a',
      job((_state, { call }) => call('b', command)),
    );
  }
  assert.equal(
    ['a', 'b', 'c'].map((key) => shard.read(key)),
    [2, 2, 1],
  );
});

test('replaced timers are refunded, and an undone call restores the timer that it has replaced', () => {
  const shard = open();
  const fired: string[] = [];
  const named = (text: string) => ({ ...job(() => fired.push(text)), padding: LARGE });
  const replace = (text: string, count: number): Work => {
    const value = named(text);
    return (_state, { setTimer }) => times(count, () => setTimer('flush', 1, value));
  };
  const [own, kept] = [replace('own', TOO_MANY_LARGE), job(replace('kept', 40))];
  const undone = job((state, context) => {
    replace('undone', 1200)(state, context);
    throw refusal('NO');
  });
  const command = job((state, context) => {
    replace('replaced', 40)(state, context);
    context.call('b', kept);
    catching(() => context.call('b', undone));
    own(state, context);
  });
  shard.propose('a', command);
  shard.logTimeMs += 5;
  shard.apply();
  assert.equal(fired, ['own', 'kept']);
});

test('what a call has made is refunded when it is undone, and so are the keys that it has only visited', () => {
  const shard = open();
  const makers: Work[] = [
    (state) => state.put('text', LARGE),
    (_state, { setTimer }) => setTimer('t', 1, LARGE),
    (_state, { send }) => send('c', LARGE),
  ];
  for (const make of makers) {
    const refused = job((state, context) => {
      make(state, context);
      throw refusal('NO');
    });
    shard.propose(
      'a',
      job((_state, { call }) => times(TOO_MANY_LARGE, () => catching(() => call('b', refused)))),
    );
  }
  const idle = job(() => {});
  const visit = job((state, { call }) => {
    times(270_000, (i) => call(`k${i}`, idle));
    state.put('done', true);
  });
  shard.propose('a', visit);
  assert.equal([shard.read('a'), shard.read('b'), shard.messages.outbox.pending], [1, 0, 0]);
});

test('a handler that catches the error cannot commit, even if the call that exceeded the budget is undone', () => {
  const shard = open();
  const runaway = job(setLargeTimers(BILLION));
  let isRefusedAgain = false;
  const careless = job((state, { call }) => {
    state.put('before', 1);
    catching(() => call('b', runaway));
    throws(() => state.put('after', 1), RangeError);
    isRefusedAgain = true;
  });
  throws(() => shard.propose('a', careless), BUG);
  assert.equal([isRefusedAgain, shard.read('a')], [true, 0]);
});

test('writes, timers and messages share the budget, and so do the entries of a transaction', () => {
  const shard = open();
  const timers = job(setLargeTimers(2100));
  const beside = (work: Work) =>
    job((state, context) => [works[timers.at](state, context), work(state, context)].length);
  throws(
    () =>
      shard.propose(
        'a',
        beside((state) => times(10_000, (i) => state.put(`${i}`, 0))),
      ),
    BUG,
  );
  throws(
    () =>
      shard.propose(
        'a',
        beside((_state, { send }) => times(200, () => send('b', LARGE))),
      ),
    BUG,
  );
  throws(
    () =>
      shard.propose(
        'a',
        beside((_state, { enqueue }) => times(200, () => enqueue('q', LARGE))),
      ),
    BUG,
  );
  const protocol = atomicProtocol(shard.protocol);
  const [reply] = shard.apply(
    protocol.encodeCommand(
      '',
      ['a', 'b'].map((key) => [key, timers]),
    ),
  );
  throws(() => protocol.decodeReply(reply), BUG);
});

test('a timer or a message that exceeds the budget fails alone, even if it catches the error', () => {
  const shard = open();
  const runaway = job((state, context) => catching(() => setLargeTimers(BILLION)(state, context)));
  const small = job((state) => state.put('done', true));
  const start = job((_state, { send, setTimer }) => {
    for (const [name, command] of Object.entries({ a: runaway, b: small })) {
      setTimer(name, 1, command);
      send(`to-${name}`, command);
    }
  });
  shard.propose('ann', start);
  shard.logTimeMs += 5;
  while (shard.messages.outbox.pending > 0) shard.relayTo(shard);
  assert.equal([shard.messages.failed, shard.read('ann'), shard.read('to-b')], [2, 1, 1]);
});

test('a migration has no budget, even after a command that has exceeded its own', () => {
  const shard = open();
  const migrations = { 2: (state: Any) => times(140_000, (i) => state.put(`${i % 10}`, i)) };
  shard.propose(
    'a',
    job((state) => state.put('0', 0)),
  );
  shard.restart(defineMachine({ ...definition, version: 2, migrations } as Any));
  throws(() => shard.propose('a', job(setLargeTimers(BILLION))), BUG);
  shard.switchTo(2);
  assert.is(shard.read('a'), 10);
});

test('in a plain state, setTimer throws at the budget, and a handler may catch that', () => {
  const plain = defineMachine({
    init: () => ({}),
    apply(_state, _command, { cancelTimer }) {
      let steps = 0;
      catching(() => times(BILLION, (i) => cancelTimer(`${(steps = i)}`.padEnd(900))));
      return steps;
    },
    onTimer() {},
    query: () => null,
  });
  const steps = new MessageShard(plain, 0, 1).withLatestRules().propose('a', null) as number;
  assert.ok(steps > 100_000 && steps < 120_000, `${steps} steps`);
});

test.run();
