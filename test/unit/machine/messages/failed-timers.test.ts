/** What becomes of a timer whose handler throws. */
import { throws } from 'node:assert/strict';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_RULES, RULES_08, RULES_13 } from '../../../../src/base/rules.ts';
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import { failedTimerId } from '../../../../src/machine/messages/failed-timers.ts';
import { MachineFailure } from '../../../../src/replica/apply/applier.ts';
import { DONE, encodeOperation, OP_REMOVE, OP_RETRY } from '../../../../src/wire/kv/message-commands.ts';
import { withWarnings } from '../../../support/machine-warnings.ts';
import { MessageShard, withSmallBacklog } from '../../../support/message-shards.ts';

const test = suite('machine/messages/failed-timers');

type Command = { set?: string; value?: number; cancel?: string; isBroken?: boolean; refuses?: boolean };

const machine = defineMachine({
  state: 'store',
  apply(state, { set, value, cancel, isBroken, refuses }: Command, { setTimer, cancelTimer }) {
    if (set !== undefined) setTimer(set, 1, value);
    if (cancel !== undefined) cancelTimer(cancel);
    if (isBroken !== undefined) state.put('isBroken', isBroken);
    if (refuses) throw refusal('REFUSED');
  },
  onTimer(state, { value }) {
    state.put('sum', (state.get<number>('sum') ?? 0) + value);
    if (state.get('isBroken') !== false) throw refusal('BROKEN');
  },
  query: (state) => state.get('sum') ?? 0,
});

function tick(shard: MessageShard): void {
  shard.logTimeMs += 10;
  shard.apply();
}

const KEYS = ['ann', 'an'];
const NAMES = ['a', 'na'];
const STEPS = ['set', 'cancel', 'refused', 'retry', 'remove', 'break', 'repair', 'restart'] as const;

test('a failed timer stays until it is retried, removed, set again or canceled, and takes effect once', async () => {
  const step = fc.tuple(fc.constantFrom(...STEPS, 'set'), fc.constantFrom(...KEYS), fc.constantFrom(...NAMES));
  const run = (steps: [(typeof STEPS)[number], string, string][]): void => {
    const shard = new MessageShard(machine, 0, 1).withLatestRules();
    const [failed, repaired, sums] = [new Map<string, number>(), new Set<string>(), new Map<string, number>()];
    for (const [at, [what, key, name]] of steps.entries()) {
      const timer = `${key} ${name}`;
      const fired = what === 'set' ? at + 1 : what === 'retry' ? failed.get(timer) : undefined;
      if (what === 'retry' || what === 'remove') {
        const id = failedTimerId({ route: Buffer.from(key), name: Buffer.from(name) });
        const { status } = shard.run(encodeOperation(what === 'retry' ? OP_RETRY : OP_REMOVE, [], id));
        assert.is(status === DONE, failed.delete(timer));
      } else if (what === 'set' || what === 'cancel') {
        shard.propose(key, { [what]: name, value: fired });
        failed.delete(timer);
      } else if (what === 'refused') throws(() => shard.propose(key, { cancel: name, refuses: true }));
      else if (what === 'restart') shard.restart(machine);
      else {
        shard.propose(key, { isBroken: what === 'break' });
        repaired[what === 'break' ? 'delete' : 'add'](key);
      }
      tick(shard);
      if (fired !== undefined && repaired.has(key)) sums.set(key, (sums.get(key) ?? 0) + fired);
      else if (fired !== undefined) failed.set(timer, fired);
      assert.equal([shard.messages.failed, shard.read(key)], [failed.size, sums.get(key) ?? 0]);
    }
  };
  await fc.assert(fc.property(fc.array(step, { minLength: 30, maxLength: 60 }), run), { numRuns: 25 });
});

test('earlier rules drop the timer, and so does a kind that has been removed', () => {
  const combined = combineMachines({ name: 'ending', version: 2, kinds: { a: machine, b: machine }, until: { a: 2 } });
  const [[earlier, ending], warnings] = withWarnings(() => [
    new MessageShard(machine, 0, 1),
    new MessageShard(combined, 0, 1),
  ]);
  earlier.raiseRules(RULES_08);
  ending.withLatestRules().switchTo(1);
  const command = earlier.protocol.encodeCommand('ann', { set: 'a', value: 1 });
  for (const shard of [earlier, ending]) shard.apply(command);
  ending.switchTo(2);
  for (const shard of [earlier, ending]) {
    tick(shard);
    assert.match(warnings.pop() ?? '', /onTimer threw/);
    assert.is(shard.messages.failed, 0);
  }
});

test('a plain state cannot undo the throw, so its shard stops, except under earlier rules', () => {
  const plain = defineMachine({
    init: () => ({ count: 0 }),
    apply: (_state, _command, { setTimer }) => setTimer('bell', 1),
    onTimer(state) {
      state.count += 1;
      throw new Error('Broken.');
    },
    query: (state) => state.count,
  });
  const [earlier, latest] = [RULES_08, LATEST_RULES].map((rules) => {
    const shard = new MessageShard(plain, 0, 1);
    shard.raiseRules(rules);
    shard.propose('ann', null);
    return shard;
  });
  tick(earlier);
  assert.is(earlier.read('ann'), 1);
  throws(() => tick(latest), MachineFailure);
});

const faulty = withSmallBacklog(
  defineMachine({
    state: 'store',
    apply(_state, command: { timers?: number }, { setTimer, enqueue }) {
      for (let i = 0; i < (command.timers ?? 0); i++) setTimer(`t${i}`, 1, 'x'.repeat(1000));
      if (command.timers === undefined) enqueue('mail', 1);
    },
    onTimer(state, { name }, { key }) {
      if (key === 'ann') throw new TypeError(`No plan for ${name}.`);
      state.put('hasFired', true);
    },
    query: (state) => state.get('hasFired') ?? false,
  }),
);

test("failed timers hold up no other key's jobs and timers, not even those that have failed under the rules of 0.13", () => {
  const shard = new MessageShard(faulty, 0, 1);
  shard.raiseRules(RULES_13);
  shard.propose('ann', { timers: 20 });
  tick(shard);
  shard.propose('bob', { timers: 1 });
  // A restored machine has not seen the rules yet.
  shard.restart(faulty);
  tick(shard);
  assert.equal([shard.read('bob'), shard.messages.failed], [false, 8]);
  throws(() => shard.propose('bob', {}), { code: 'ERR_SYNOD_FULL', message: /failedTimers/ });
  shard.raiseRules(LATEST_RULES);
  tick(shard);
  assert.equal([shard.read('bob'), shard.messages.failed], [true, 20]);
  shard.restart(faulty);
  shard.propose('bob', {});
  // The backlog still fills with jobs, and its error does not blame the timers.
  const flood = (): void => {
    for (let i = 0; i < 100; i++) shard.propose('bob', {});
  };
  throws(flood, { code: 'ERR_SYNOD_FULL', message: /and 0 failed messages.*Try again later/ });
});

test('a bug in onTimer is logged once with its stack, however many timers meet it', () => {
  const [shard, warnings] = withWarnings(() => new MessageShard(faulty, 0, 1).withLatestRules());
  for (let round = 0; round < 5; round++) {
    shard.propose('ann', { timers: 20 });
    tick(shard);
  }
  assert.is(warnings.length, 1);
  assert.match(warnings[0], /onTimer threw for the timer "t0" of the key "ann": No plan for t0\.\n {4}at /);
});

test.run();
