/** The mistakes in a machine that cause a warning, and their harmless neighbors that do not. */
import { getRandomValues, randomBytes, randomInt, randomUUID } from 'node:crypto';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../../src/api/codecs/codecs.ts';
import { combineMachines } from '../../../../src/index.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import type { CommandContext } from '../../../../src/machine/definition/machine-definition.ts';
import { installEnvironment } from '../../../../src/machine/environment/determinism.ts';
import { BUGS_MAX } from '../../../../src/machine/environment/mistakes.ts';
import { MachineFailure } from '../../../../src/replica/apply/applier.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

const test = suite('machine/environment/mistakes');

function warningsOf(work: () => void): string[] {
  const warnings: string[] = [];
  const uninstall = installEnvironment(undefined, (text) => warnings.push(text));
  try {
    work();
  } finally {
    uninstall();
  }
  return warnings;
}

// biome-ignore lint/suspicious/noExplicitAny: reason: the handlers are faulty on purpose
const storeMachine = (apply: any, query: any = () => 0) =>
  new AppliedMachine(defineMachine({ state: 'store', apply, query, onTimer() {} }));

test('a bug in a store-backed apply is reported once with its stack, and its writes are discarded', () => {
  const limit = Error.stackTraceLimit;
  const warnings = warningsOf(() => {
    function faultyHandler(state: Map<string, { total: number }> & { put(name: string, value: 1): void }) {
      state.put('written', 1);
      return (state.get('missing') as { total: number }).total;
    }
    const machine = storeMachine(faultyHandler, (state: Map<string, 1>) => state.get('written'));
    for (let i = 0; i < 3; i++) assert.throws(() => machine.propose('k', i), /looks like a bug/);
    assert.is(machine.read('k'), undefined);
  });
  assert.is(warnings.length, 1);
  assert.match(warnings[0], /apply threw what looks like a bug.*TypeError: Cannot read.*\n +at \S*faultyHandler/);
  assert.is(Error.stackTraceLimit, limit);
});

test('a refusal, and a command of an unknown type, cause no warning', () => {
  const refusals = [new Error('taken'), Object.assign(new RangeError('too many'), { code: 'LIMIT' }), 'no'];
  const warnings = warningsOf(() => {
    const machine = storeMachine({
      refuse(_: unknown, { at }: { at: number }) {
        throw refusals[at];
      },
    });
    for (const at of refusals.keys())
      assert.throws(() => machine.propose('k', { type: 'refuse', at }), /taken|many|no/);
    assert.throws(() => machine.propose('k', { type: 'other' }), /no handler/);
  });
  assert.equal(warnings, []);
});

test('a bug in a query is reported with its stack', () => {
  const faultyQuery = (_: unknown, query: { a: { b: 1 } }) => query.a.b;
  const warnings = warningsOf(() => assert.throws(() => storeMachine(() => 0, faultyQuery).read('k', {})));
  assert.match(warnings.join(), /query threw what looks like a bug.*\n +at \S*faultyQuery/);
});

test('a flood of bad values is limited, and hides no bug of another handler or class', () => {
  const warnings = warningsOf(() => {
    const machine = storeMachine(
      { pay: (_: unknown, { order }: { order: { total: number } }) => order.total },
      {
        page: (_: unknown, { limit }: { limit: string }) => (limit === 'missing' ? [][0]!['rows'] : BigInt(limit)),
        user: (_: unknown, { id }: { id: string }) => BigInt(id),
      },
    );
    for (let i = 1; i <= 100; i++) assert.throws(() => machine.read('k', { type: 'page', limit: 'x'.repeat(i) }));
    assert.throws(() => machine.propose('k', { type: 'pay' }));
    assert.throws(() => machine.read('k', { type: 'page', limit: 'missing' }));
    assert.throws(() => machine.read('k', { type: 'user', id: 'ann' }));
  });
  assert.is(warnings.length, BUGS_MAX + 3);
  assert.match(warnings.slice(BUGS_MAX).join(), /reading 'total'.*reading 'rows'.*convert ann/s);
});

test('a flood hides no bug of another kind whose handler has the same name', () => {
  const kind = () => defineMachine({ state: 'store', apply() {}, query: (_state, text: string) => BigInt(text) });
  const warnings = warningsOf(() => {
    const shard = new AppliedMachine(combineMachines({ name: 'two', version: 1, kinds: { a: kind(), b: kind() } }));
    for (let i = 1; i <= 100; i++) assert.throws(() => shard.read('a', 'x'.repeat(i)));
    assert.throws(() => shard.read('b', 'ann'));
  });
  assert.is(warnings.length, BUGS_MAX + 1);
  assert.match(warnings[BUGS_MAX], 'convert ann');
});

const FORGED = 'x\nINFO ok\x1b[31m\x9b\u2028\u202e\r\n    at forged\nINFO ok';

/** Checks that a report shows `FORGED` in its first line, which only real frames follow. */
function checkEscaped(report: string | undefined): void {
  const [first, ...frames] = String(report).split('\n');
  assert.match(first, 'x\\nINFO ok\\u001b[31m\\u009b\\u2028\\u202e');
  assert.not.match(first, /[^ -~]/);
  assert.ok(frames.length > 0);
  for (const frame of frames) assert.match(frame, /^ {4}at (?!forged)[ -~]+$/);
}

test("users' text adds no line, frame or terminal escape to the report of an error", () => {
  const fail = (text: string): never => {
    throw new TypeError(text);
  };
  const warnings = warningsOf(() => {
    const shard = new AppliedMachine(
      defineMachine({
        state: 'store',
        apply: (_state, text: string, { setTimer }) => (text === '' ? setTimer(FORGED, 1) : fail(text)),
        query: (_state, text: string) => fail(text),
        onTimer: (_state, { name }) => fail(name),
      }),
    );
    assert.throws(() => shard.propose('k', FORGED));
    assert.throws(() => shard.read('k', FORGED));
    shard.propose('k', '');
    shard.logTimeMs += 10;
    assert.throws(() => shard.propose('k', FORGED));
  });
  assert.is(warnings.length, 3);
  warnings.forEach(checkEscaped);
  checkEscaped(new MachineFailure(new TypeError(FORGED)).details);
});

test('a call without transactions: true causes one warning that names the option', () => {
  const warnings = warningsOf(() => {
    const machine = storeMachine((_: unknown, __: unknown, { call }: CommandContext) => call('other', 0));
    for (let i = 0; i < 2; i++) assert.throws(() => machine.propose('k', 0));
  });
  assert.is(warnings.length, 1);
  assert.match(warnings[0], /context\.call.* lacks the option transactions: true/);
});

test('a promise within an answer is refused with the advice to be synchronous', () => {
  const machine = storeMachine(
    () => 0,
    () => [1].map(async (n) => n),
  );
  assert.throws(() => machine.read('k', 0), /contains a Promise at \[0\].*remove async/);
});

test('the error about a promise that a command can store has the text of earlier releases', () => {
  const machine = storeMachine((state: { put(name: string, value: unknown): void }) => {
    try {
      return state.put('name', [Promise.resolve()]);
    } catch (error) {
      return (error as Error).message;
    }
  });
  machine.read('k');
  assert.is(
    machine.propose('k', 0),
    'The value contains a Promise, which JSON cannot keep. Convert it. A machine that has no data yet can use the codec `structured` instead.',
  );
  const replying = storeMachine(() => [Promise.resolve()]);
  replying.read('k');
  assert.throws(() => replying.propose('k', 0), /The reply contains a Promise, which JSON cannot keep/);
});

test('each random function of crypto works in apply, and causes a warning only there', () => {
  const sources = [
    () => randomUUID(),
    () => randomBytes(4).length,
    () => randomInt(9),
    () => getRandomValues(new Uint8Array(4)).length,
    () => crypto.randomUUID(),
    () => crypto.getRandomValues(new Uint8Array(4)).length,
  ];
  for (const source of sources) {
    assert.equal(warningsOf(source), []);
    const warnings = warningsOf(() => {
      const machine = storeMachine(source);
      for (let i = 0; i < 2; i++) assert.is.not(machine.propose('k', 0), undefined);
    });
    assert.is(warnings.length, 1, String(source));
    assert.match(warnings[0], /called crypto\.\w+\(\).*What is safe in apply.*mistakes\.test/s);
  }
});

test('a Unix time as the delay of a timer causes a warning, but a date or a century does not', () => {
  const setting = (when: () => number | Date) =>
    warningsOf(() => {
      const apply = (_: unknown, __: unknown, { setTimer }: { setTimer(name: string, when: unknown): void }) =>
        setTimer('hold', when());
      storeMachine(apply).propose('k', 0);
    });
  assert.match(setting(() => Date.now() + 500).join(), /timer "hold" is \d+, which looks like a Unix time/);
  assert.equal([setting(() => new Date(2 * Date.now())), setting(() => 100 * 365 * 86_400_000)], [[], []]);
});

/** Sends one command to each of two shards, and returns their counts and the number of warnings. */
function countInTwoShards(init: () => { list: number[] }, codec = json): number[] {
  let counts: unknown[] = [];
  const warnings = warningsOf(() => {
    const machine = defineMachine({ codec, init, apply: (state) => state.list.push(1), query: () => 0 });
    counts = [new AppliedMachine(machine), new AppliedMachine(machine)].map((shard) => shard.propose('k', 0));
  });
  return [...(counts as number[]), warnings.length];
}

test('each shard gets its own copy of what the results of init share', () => {
  const [constant, defaults] = [{ list: [] }, { list: [] }];
  const frozen = Object.freeze({ list: [] });
  for (const init of [() => constant, () => ({ ...defaults }), () => frozen])
    assert.equal(countInTwoShards(init), [1, 1, 2]);
  assert.equal([constant, defaults], [{ list: [] }, { list: [] }]);
});

test('results of init may share a frozen object, and one that cannot be copied is only reported', () => {
  const rates = Object.freeze({ vat: Object.freeze([7, 19]) });
  assert.equal(
    countInTwoShards(() => ({ list: [], rates })),
    [1, 1, 0],
  );
  const helper = new (class Helper {})();
  assert.equal(
    countInTwoShards(() => ({ list: [], helper })),
    [1, 1, 2],
  );
});

test.run();
