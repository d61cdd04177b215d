/** What the rules of 0.13 change inside a handler, and that earlier rules keep their results. */
import nodeAssert from 'node:assert';
import crypto, { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_08, RULES_13, rulesOf } from '../../../../src/base/rules.ts';
import { defineMachine, json, refusal, type SynodError, unreplicated } from '../../../../src/index.ts';
import type { StoreContext } from '../../../../src/machine/definition/machine-definition.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { installEnvironment } from '../../../../src/machine/environment/determinism.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

const test = suite('machine/environment/safe-handlers');

type Work = (state: StoreState, context: StoreContext & { call(key: string, command: unknown): unknown }) => unknown;

/** Returns a replica that runs `work`, except for the command 'refuse' and the query 'stored', which reads `n`. */
function replicaOf(work: Work, level = RULES_13, groupId = 0): AppliedMachine {
  const machine = defineMachine({
    state: 'store',
    transactions: true,
    apply: (state: StoreState, command: unknown, context: unknown) =>
      command === 'refuse' ? fail(refusal('CLOSED', { by: 'ann' })) : work(state, context as never),
    query: (state: StoreState, query: unknown, context: unknown) =>
      query === 'stored' ? state.get('n') : work(state, context as never),
    onTimer() {},
  } as never);
  const replica = new AppliedMachine(machine, { groupId, shards: 1 });
  replica.raiseRules(rulesOf(level, true));
  return replica;
}

function fail(error: unknown): never {
  throw error;
}

function errorOf(call: () => unknown): SynodError {
  try {
    call();
  } catch (error) {
    return error as SynodError;
  }
  throw new Error('The call has succeeded.');
}

/** Runs `work` as on a worker thread, and returns the warnings. */
function onWorker(work: () => void): string[] {
  const warnings: string[] = [];
  const uninstall = installEnvironment(undefined, (text) => warnings.push(text));
  try {
    work();
  } finally {
    uninstall();
  }
  return warnings;
}

const BUGS: Work[] = [
  () => BigInt('secret'),
  () => nodeAssert.strictEqual('secret', 'other'),
  () => readFileSync(new URL('secret', import.meta.url)),
];

test('the reply to a bug is equal on all replicas, and only the warning quotes the exception', () => {
  for (const bug of BUGS)
    for (const [level, code] of [
      [RULES_13, 'ERR_SYNOD_MACHINE_BUG'],
      [RULES_08, 'ERR_SYNOD_REJECTED'],
    ] as const) {
      const warnings = onWorker(() => {
        const replicas = [replicaOf(bug, level), replicaOf(bug, level)];
        for (const replica of replicas) assert.is(errorOf(() => replica.propose('k', 0)).code, code);
        assert.equal(replicas[0].replies, replicas[1].replies);
        assert.not.match(Buffer.from(replicas[0].replies[0]).toString(), 'secret');
        const error = errorOf(() => replicas[0].read('k'));
        assert.is(error.code, 'ERR_SYNOD_MACHINE_BUG');
        assert.not.match(error.message, 'secret');
      });
      assert.is(warnings.filter((text) => text.includes('secret')).length, 3);
    }
});

test('under the rules of 0.13, any other error refuses with its message', () => {
  const works: Work[] = [
    () => fail(refusal('NO', 'Too low.')),
    () => fail(new Error('Too low.')),
    () => nodeAssert.ok(false, 'Too low.'),
  ];
  for (const work of works) {
    const { code, message } = errorOf(() => replicaOf(work).propose('k', 0));
    assert.equal([code, message], ['ERR_SYNOD_REJECTED', 'Too low.']);
  }
});

test('under those rules, a failed assertion refuses with its message, and without the compared values', () => {
  for (const compare of [nodeAssert.strictEqual, nodeAssert.deepStrictEqual]) {
    const replica = replicaOf(() => void Reflect.apply(compare, undefined, [{ pin: 'secret' }, {}, 'Wrong PIN.']));
    assert.is(errorOf(() => replica.propose('k', 0)).message, 'Wrong PIN.');
    assert.is(errorOf(() => replica.read('k')).code, 'ERR_SYNOD_MACHINE_BUG');
  }
});

test('an init that would give each replica another state is refused', () => {
  const start = (init: () => unknown, identity = {}) =>
    new AppliedMachine(defineMachine({ ...identity, init, apply() {}, query() {} }));
  const versioned = { name: 'shop', version: 1 };
  onWorker(() => {
    for (const init of [() => ({ year: new Date().getFullYear() }), () => new Map([['seed', Math.random()]])]) {
      assert.throws(() => start(init), /init returns another state at each call/);
      start(init, versioned);
    }
    for (const identity of [{}, versioned])
      assert.throws(() => start(() => ({ id: randomUUID() }), identity), /randomUUID\(\) cannot be used/);
    start(() => {
      unreplicated(() => [Date.now(), randomUUID()]);
      return { since: new Date(0), names: new Set(['ann']) };
    });
  });
});

test('an undefined prefix or schema is refused, except under earlier rules', () => {
  const works: Work[] = [(state) => state.list(undefined), () => void json.of(undefined)];
  for (const work of works) {
    assert.is(errorOf(() => replicaOf(work).propose('k', 0)).code, 'ERR_SYNOD_MACHINE_BUG');
    replicaOf(work, RULES_08).propose('k', 0);
  }
  assert.equal(replicaOf((state) => state.list()).propose('k', 0), []);
});

test('a stack overflow is reported as a bug that may differ between replicas', () => {
  const recurse = (): number => 1 + recurse();
  const warnings = onWorker(() => {
    assert.match(errorOf(() => replicaOf(recurse).propose('k', 0)).message, /overflowed the stack.*differ/);
  });
  assert.match(warnings[0], /Maximum call stack.*may diverge/);
});

test('context.random() repeats neither between shards nor between commands, and is equal on all replicas', () => {
  const draw = (level: number, shard: number): number[] => {
    const replica = replicaOf((_state, { random }) => [random(), random(), Math.random()], level, shard);
    return Array.from({ length: 50 }, () => replica.propose('k', 0) as number[]).flat();
  };
  const numbers = [0, 1, 2, 3].flatMap((shard) => draw(RULES_13, shard));
  assert.is(new Set(numbers).size, numbers.length);
  assert.equal(draw(RULES_13, 0), numbers.slice(0, 150));
  assert.is(draw(RULES_08, 0)[0], draw(RULES_08, 1)[0]);
});

const RANDOM_CALLS: Work[] = [
  () => randomUUID(),
  () => globalThis.crypto.randomUUID(),
  () => crypto.getRandomValues(new Uint8Array(4)),
  () => crypto.randomBytes(4, () => {}),
  () => crypto.randomFill(new Uint8Array(4), () => {}),
  () => crypto.randomInt(6),
  () => void promisify(crypto.randomBytes)(4),
  () => crypto.generateKeySync('hmac', { length: 64 }),
  () => crypto.generateKeyPairSync('ed25519'),
  () => crypto.generatePrimeSync(16),
  () => crypto.createECDH('prime256v1').generateKeys(),
  () => crypto.subtle.generateKey({ name: 'HMAC', hash: 'SHA-256' }, true, ['sign']),
];

test('the random functions of crypto throw in a command, but not in a query, in unreplicated or under earlier rules', () => {
  for (const call of RANDOM_CALLS) {
    const work: Work = (state, context) => void call(state, context);
    const warnings = onWorker(() => {
      const replica = replicaOf(work);
      assert.is(errorOf(() => replica.propose('k', 0)).code, 'ERR_SYNOD_MACHINE_BUG', String(call));
      replica.read('k');
      replicaOf((state, context) => unreplicated(() => work(state, context))).propose('k', 0);
    });
    // These are the rules of 0.13, under which a promise of the handler is announced first.
    if (String(call).includes('promisify')) assert.match(String(warnings.shift()), /a promise will fail its call/);
    assert.is(warnings.length, 1);
    assert.match(warnings[0], /cannot be used in a handler/);
    assert.match(onWorker(() => replicaOf(work, RULES_08).propose('k', 0))[0], /The machine called/);
  }
});

/** Returns a source of ids that calls `crypto` only when its pool is used up, and does not expect that to throw. */
function pooledIds(fill: (pool: Buffer) => unknown): () => string {
  let pool: Buffer | undefined;
  let used = Number.NaN;
  return () => {
    if (pool === undefined || pool.length === 0 || used === pool.length) {
      pool = Buffer.alloc(256);
      fill(pool);
      used = 0;
    }
    used += 16;
    return pool.subarray(used - 16, used).toString('hex');
  };
}

test('a command cannot use a pool of random bytes, but queries, unreplicated code and the old rules can', () => {
  const fills = [
    (pool: Buffer) => crypto.randomFillSync(pool),
    (pool: Buffer) => crypto.getRandomValues(pool as Buffer<ArrayBuffer>),
  ];
  for (const fill of fills)
    onWorker(() => {
      const nextId = pooledIds(fill);
      const replica = replicaOf(nextId);
      const ids: unknown[] = [];
      const allowed = [
        () => replica.read('k'),
        () => replicaOf(() => unreplicated(nextId)).propose('k', 0),
        () => replicaOf(nextId, RULES_08).propose('k', 0),
      ];
      for (const draw of allowed) {
        for (let i = 0; i < 2; i++) assert.is(errorOf(() => replica.propose('k', 0)).code, 'ERR_SYNOD_MACHINE_BUG');
        ids.push(draw());
      }
      assert.is(new Set(ids).size, 3);
      for (const id of ids) assert.match(id as string, /^(?!0+$)[\da-f]{32}$/);
    });
});

test('a handler that catches the refusal of a pool gets the same text, whether or not its replica has filled the pool', () => {
  onWorker(() => {
    const texts = [false, true].map((isFilled) => {
      const nextId = pooledIds((pool) => crypto.randomFillSync(pool));
      if (isFilled) nextId();
      return replicaOf(() => errorOf(nextId).message).propose('k', 0);
    });
    assert.is(texts[0], texts[1]);
  });
});

test('a refusal of crypto that a library catches is logged once', () => {
  const fallbacks: Work[] = [() => Math.random(), () => fail(new Error('No source of randomness is available.'))];
  for (const fallback of fallbacks) {
    const warnings = onWorker(() => {
      const replica = replicaOf((state, context) => errorOf(randomUUID) && fallback(state, context));
      for (let i = 0; i < 2; i++) errorOf(() => fail(replica.propose('k', 0)));
    });
    assert.is(warnings.length, 1);
    assert.match(warnings[0], /caught this error: crypto.randomUUID\(\) cannot be used/);
  }
});

test('crypto also throws in the offline tools, which have no logger', () => {
  const uninstall = installEnvironment(undefined);
  try {
    assert.is(errorOf(() => replicaOf(() => randomUUID()).propose('k', 0)).code, 'ERR_SYNOD_MACHINE_BUG');
  } finally {
    uninstall();
  }
});

test("unreplicated does not use up the command's random numbers", () => {
  const traced = replicaOf(() => [unreplicated(Math.random), Math.random()][1]);
  assert.is(traced.propose('k', 0), replicaOf(() => Math.random()).propose('k', 0));
});

const refusingLater: Work = (state, { call }) => {
  state.put('n', 1);
  (async () => call('other', 'refuse'))().catch(() => {});
};

test('a refusal in an async function undoes the command, on any thread', () => {
  const check = (): void => {
    const replica = replicaOf(refusingLater);
    const { code, machineCode, machineData } = errorOf(() => replica.propose('k', 0));
    assert.equal([code, machineCode, machineData], ['ERR_SYNOD_REJECTED', 'CLOSED', { by: 'ann' }]);
    assert.is(replica.read('k', 'stored'), undefined);
  };
  check();
  onWorker(check);
  const earlier = replicaOf(refusingLater, RULES_08);
  earlier.propose('k', 0);
  assert.is(earlier.read('k', 'stored'), 1);
});

test('a bug in an async function fails a query and a migration', () => {
  const work = (): void => void (async () => BigInt('x'))();
  assert.is(errorOf(() => replicaOf(work).read('k')).code, 'ERR_SYNOD_MACHINE_BUG');
  const migrations = { 2: (state: number) => [work(), state][1] as number };
  const replica = new AppliedMachine(
    defineMachine({ version: 2, init: () => 0, apply: () => 0, query: () => 0, migrations }),
  );
  replica.raiseRules(RULES_13);
  replica.switchTo(1);
  replica.propose('k', 0);
  assert.match(String(errorOf(() => replica.switchTo(2)).cause), /BigInt/);
});

test('a promise that is pending, fulfilled, older or unreplicated refuses nothing', () => {
  const older = Promise.reject(new Error('older'));
  const replica = replicaOf(() => {
    void new Promise(() => {});
    void Promise.resolve('<rejected>');
    void Promise.resolve({ older });
    older.catch(() => {});
    void unreplicated(() => Promise.reject(new Error('logger')).catch(() => {}));
    return 'done';
  });
  assert.is(replica.propose('k', 0), 'done');
});

test('a Unix time is refused as a delay or a time to live, but a date and a long delay are not', () => {
  const mistakes: Work[] = [
    (_state, { setTimer }) => setTimer('t', Date.now() + 500),
    (_state, { enqueue }) => enqueue('jobs', 0, { delayMs: Date.now() + 500 }),
    (state) => state.put('n', 1, { ttlMs: Date.now() + 500 }),
  ];
  for (const work of mistakes) assert.is(errorOf(() => replicaOf(work).propose('k', 0)).code, 'ERR_SYNOD_MACHINE_BUG');
  replicaOf(mistakes[0], RULES_08).propose('k', 0);
  replicaOf((_state, { setTimer }) => setTimer('t', new Date(Date.now() + 500))).propose('k', 0);
  replicaOf((_state, { setTimer }) => setTimer('t', 100 * 365 * 86_400_000)).propose('k', 0);
});

test.run();
