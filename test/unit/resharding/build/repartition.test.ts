/** The rules and refusals of resharding that the property test does not reach. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { keysOfShards, shardOf } from '../../../../src/api/routing.ts';
import type { StateMachine } from '../../../../src/api/state-machine.ts';
import { crc32c } from '../../../../src/base/crc32c.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { RULES_07, RULES_08 } from '../../../../src/base/rules.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import type { PlainMachine } from '../../../../src/machine/plain-state/plain-machine.ts';
import { loadNative } from '../../../../src/platform/addon/binding.ts';
import { rulesRecord } from '../../../../src/replica/apply/rules-record.ts';
import { type ImageOwner, keyedMachine } from '../../../../src/resharding/build/keyed-machine.ts';
import { Placement } from '../../../../src/resharding/build/placement.ts';
import { Repartition } from '../../../../src/resharding/build/repartition.ts';
import { type Crc, snapshotChecksum } from '../../../../src/storage/snapshot/format.ts';
import { readInfo, readInspection } from '../../../../src/wire/kv/decode.ts';
import { calendar, encodeInfo, encodeOnce, encodeUpgrade, item, leased } from '../../../../src/wire/kv/encode.ts';
import { ONCE_KEY, sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { leaseKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { KV_NOT_FOUND, kv } from '../../../../src/wire/kv/single-key.ts';
import { MemoryScratch } from '../../../support/memory-scratch.ts';
import { copyChunks, finish, imageOf, lent, ShardSet } from '../../../support/shard-set.ts';

const test = suite('resharding/build/repartition');
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const read = (set: ShardSet, route: string, key = route): string =>
  new TextDecoder().decode(kv.decodeReply(set.of(route).call('query', kv.get(key))).value);

function refuses(work: () => unknown, message: RegExp): void {
  assert.throws(work, (error: SynodError) => {
    assert.is(error.code, 'ERR_SYNOD_RESHARD', error.stack);
    assert.match(error.message, message);
    return true;
  });
}

test('shards at kv versions 1, 2 and 3 are merged at the highest version, and version 1 alone becomes 2', () => {
  const set = new ShardSet(3, 1);
  const keys = Array.from({ length: 3000 }, (_, n) => `key-${n}`);
  for (const key of keys) set.of(key).call('apply', kv.put(key, key));
  const version = (of: ShardSet): number => readInfo(of.shards[0].call('query', encodeInfo())).version;
  assert.is(version(set.reshard(2)), 2);
  set.shards[1].call('apply', encodeUpgrade(2));
  set.shards[2].call('apply', encodeUpgrade(3));
  const next = set.reshard(2);
  assert.is(version(next), 3);
  for (const key of keys) assert.is(read(next, key), key);
});

test('keys under another routing key are counted and refused, unless shards are merged whole', () => {
  const set = new ShardSet(4);
  const [route, ...others] = keysOfShards(set.routing);
  for (const key of others) set.of(route).call('apply', kv.put(key, 'stray'));
  refuses(() => set.reshard(8), /3 keys were written under another routing key, for example "\d+" in shard 0/);
  assert.is(read(set.reshard(2), route, others[0]), 'stray');
  set.shards[2].call('apply', kv.put(others[0], 'twice'));
  refuses(() => set.reshard(2), /exists in both shard 0 and shard 2/);
});

test('a lease keeps the later of two records, but a key whose lease had expired does not return', () => {
  const set = new ShardSet(2);
  const [early, late] = keysOfShards(set.routing);
  set.of(early).atomic(item.put(leaseKey(5), bytes(''), 100), item.put(bytes(early), bytes('v'), leased(5)));
  set.of(late).atomic(item.put(leaseKey(5), bytes(''), 900), item.put(bytes(late), bytes('v'), leased(5)));
  const inspect = (key: string) => set.reshard(1).shards[0].atomic(item.inspect(bytes(key))).results[0];
  assert.is(readInspection(inspect(early)).remainingMs, 900);
  // The time passes without the step that removes expired keys.
  set.of(early).logTimeMs = 100;
  assert.is(inspect(early).status, KV_NOT_FOUND);
  assert.is(readInspection(inspect(late)).remainingMs, 900);
});

test('from RULES_08 on, the calendar of a shard without dates expires no key of another shard', () => {
  const set = new ShardSet(2);
  const [idle, dated] = keysOfShards(set.routing);
  const nowMs = 1.8e12;
  set.of(idle).atomic(item.clock(nowMs + 3_600_000));
  set.of(dated).atomic(item.clock(nowMs), item.put(bytes(dated), bytes('v'), calendar(nowMs + 600_000)));
  set.advance(1);
  const inspect = (rules: number) => {
    set.identity = JSON.stringify(rulesRecord(rules));
    const next = set.reshard(3);
    return next.of(dated).atomic(item.inspect(bytes(dated))).results[0];
  };
  assert.is(readInspection(inspect(RULES_08)).remainingMs, 599_999);
  assert.is(inspect(RULES_07).status, KV_NOT_FOUND, 'a member of release 0.8 must build the same shards');
});

test('a shard that would be too large, and copies of ids that would not fit in memory, are refused', () => {
  const set = new ShardSet(2);
  set.of('a').call('apply', encodeOnce(new Uint8Array(16), 1000, kv.put('a', 'v'.repeat(2000))));
  refuses(() => set.reshard(1, { replicas: 1, shardBytes: 2000 }), /new shard 0 would hold/);
  refuses(() => set.reshard(7, { replicas: 3, freeBytes: 1000 }), /copied to 7 shards/);
  assert.is(read(set.reshard(4, { replicas: 3, freeBytes: 1000 }), 'a').length, 2000);
});

test('in a cluster without hash tags, only the keys of a store-backed machine follow their prefix', () => {
  const plan = { from: 1, to: 1000, routesByTag: false };
  const target = (isStoreBacked: boolean) => new Placement(plan, isStoreBacked).ofStoredKey(0, bytes('{a}b'), 0, 4);
  assert.is(target(true), shardOf('a', { shards: 1000, byTag: false }));
  assert.is(target(false), shardOf('{a}b', { shards: 1000, byTag: false }));
});

/** A raw machine whose state maps keys to log times. It reuses the memory of its entries. */
class Times implements StateMachine {
  times: Record<string, number> = {};
  apply(): void {}
  query(): void {}
  snapshot = () => [bytes(JSON.stringify(this.times))];
  restore([chunk]: Iterable<Uint8Array>): void {
    this.times = JSON.parse(new TextDecoder().decode(chunk));
  }
  *exportByKey(): Generator<[string, Uint8Array]> {
    const entry = new Uint8Array(1);
    for (const [key, time] of Object.entries(this.times)) yield [key, entry.fill(time)];
  }
  importByKey(key: string, entry: Uint8Array, shiftMs: number): void {
    this.times[key] = entry[0] + shiftMs;
  }
}

const [IN_0, IN_1] = keysOfShards({ shards: 2, byTag: true });
const head = (version: number, more = {}): string => JSON.stringify({ kind: 'user', name: 'times', version, ...more });
const STATES = [{ [IN_0]: 1, [`{${IN_0}}b`]: 2 }, { [IN_1]: 3 }];

/** Old shard i is at log time 100 × i. Returns the new states. */
function moveTimes(changes: Partial<Times>, { to = 3, states = STATES, identities = ['', ''], version = 0 } = {}) {
  const keyed = keyedMachine(() => Object.assign(new Times(), changes), version);
  const repartition = new Repartition(
    { from: 2, to, routesByTag: true },
    { kind: 'user', identity: { kind: 'user', name: 'times', version }, keyed },
    new MemoryScratch(),
  );
  for (const [shard, state] of states.entries())
    finish(repartition.read(shard, lent(imageOf(100 * shard, [bytes(JSON.stringify(state))], identities[shard]))));
  repartition.check({ replicas: 1 });
  return Array.from({ length: to }, (_, shard) => {
    const [first, , image] = copyChunks(finish(repartition.image(shard)));
    assert.is(Buffer.from(first.subarray(24)).toString().trimEnd(), identities[0]);
    return JSON.parse(Buffer.from(image).toString()) as Record<string, number>;
  });
}

test("a raw machine's entries reach the shards of their keys, with shifted log times and the machine's identity", () => {
  const states = moveTimes({}, { identities: [head(2), head(2)], version: 2 });
  assert.equal(Object.assign({}, ...states), { [IN_0]: 101, [`{${IN_0}}b`]: 102, [IN_1]: 3 });
  for (const [shard, state] of states.entries())
    for (const key of Object.keys(state)) assert.is(shardOf(key, { shards: 3, byTag: true }), shard);
});

test('a machine that throws, yields invalid entries, drops keys or has stray keys is refused', () => {
  const fail = (): never => {
    throw new Error('broken');
  };
  const yielding = (entry: unknown) => ({ exportByKey: () => [entry].values() as never });
  refuses(
    () => moveTimes({ exportByKey: fail }),
    /exportByKey failed for the old shard 0, where the machine threw: broken/,
  );
  refuses(
    () => moveTimes({ importByKey: fail }),
    /importByKey failed for the new shard \d, where the machine threw: broken/,
  );
  refuses(() => moveTimes(yielding([7, bytes('')])), /Expected a routing key, but it yielded 7/);
  refuses(() => moveTimes(yielding([IN_0, 'text'])), /is not a Uint8Array/);
  refuses(() => moveTimes({ *exportByKey() {} }), /exportByKey yielded no entries/);
  assert.equal(moveTimes({}, { states: [{}, {}] }), [{}, {}, {}]);
  refuses(() => moveTimes({ importByKey() {} }), /keys that importByKey received are missing/);
  refuses(() => moveTimes({}, { states: [STATES[1], STATES[1]] }), /1 key was written under another routing key/);
  refuses(() => moveTimes({}, { states: [STATES[1], STATES[1]], to: 1 }), /exists in both shard 0 and shard 1/);
});

test('another machine, another version, and shards in the middle of a switch are refused', () => {
  refuses(() => moveTimes({}, { identities: [head(0, { name: 'other' })] }), /belongs to the user machine 'other'/);
  refuses(() => moveTimes({}, { version: 1 }), /\(version 0\), but the code is .* \(version 1\)/);
  refuses(() => moveTimes({}, { identities: ['', head(0, { beganAsKv: true })] }), /different versions/);
});

test('the state of a user machine whose module was not named is refused', () => {
  const unknown: ImageOwner = { kind: 'store' };
  const repartition = new Repartition({ from: 1, to: 2, routesByTag: true }, unknown, new MemoryScratch());
  refuses(() => finish(repartition.read(0, imageOf(0, [bytes('{}')]).values())), /--machine/);
});

function checksumOf(owner: ImageOwner, chunks: Iterable<Uint8Array>, identity = '', crc: Crc = crc32c): number {
  const repartition = new Repartition({ from: 1, to: 2, routesByTag: true }, owner, new MemoryScratch(), crc);
  finish(repartition.read(0, lent(imageOf(0, chunks, identity))));
  repartition.check({ replicas: 1 });
  for (const shard of [0, 1]) copyChunks(finish(repartition.image(shard)));
  return repartition.checksum;
}

test('the checksum follows the values of a plain state, but not their sharing or a query that read the time', () => {
  const { definition, createMachine } = defineMachine({
    init: () => new Map<string, unknown>(),
    apply: () => 0,
    query: () => 0,
    exportByKey: (state) => state.entries(),
    importByKey: (state, key, value) => void state.set(key, value),
  });
  const create = (groupId: number) => createMachine({ groupId, replicaIndex: 0 }) as PlainMachine;
  const owner: ImageOwner = { kind: 'user', keyed: keyedMachine(create, 0, definition as never) };
  const withPlans = (plans: object[], identity = head(0)): number => {
    const state = new Map(plans.map((plan, i) => [`{tag}${i}`, plan]));
    return checksumOf(owner, Object.assign(create(0), { state }).snapshot(), identity);
  };
  const plan = { price: 9 };
  assert.is(withPlans([plan, { price: 9 }]), withPlans([plan, plan]));
  assert.is(withPlans([plan], head(0, { readsTime: true })), withPlans([plan]));
  assert.is.not(withPlans([plan, { price: 8 }]), withPlans([plan, plan]));
});

test('a plain state that its entries do not reproduce is refused, and the error names the place', () => {
  type State = { visits: Map<string, { count: number; note?: undefined }>; names: Map<string, string>; total: number };
  const reshard = (importByKey: (state: State, key: string, value: { count: number }) => void): void => {
    const { definition, createMachine } = defineMachine({
      init: (): State => ({ visits: new Map(), names: new Map(), total: 0 }),
      apply: () => 0,
      query: () => 0,
      exportByKey: (state) => [...state.visits].reverse(),
      importByKey,
    });
    const create = (groupId: number) => createMachine({ groupId, replicaIndex: 0 }) as PlainMachine;
    const visits = new Map([
      ['{tag}a', { count: 1, note: undefined }],
      ['{tag}b', { count: 2 }],
    ]);
    const state = { visits, names: new Map([['{tag}a', 'Ann']]), total: 3 };
    const owner: ImageOwner = { kind: 'user', keyed: keyedMachine(create, 0, definition as never) };
    checksumOf(owner, Object.assign(create(0), { state }).snapshot(), head(0));
  };
  const importing = (omitted: string) => (state: State, key: string, value: { count: number }) => {
    state.visits.set(key, { count: omitted === 'count' ? 0 : value.count });
    if (omitted !== 'names' && key === '{tag}a') state.names.set(key, 'Ann');
    if (omitted !== 'total') state.total += value.count;
    assert.is.not(value.count, 0, 'an entry is imported once');
    value.count = 0;
  };
  reshard(importing(''));
  refuses(() => reshard(importing('names')), /do not reproduce state\.names in the old shard \d+\. Export/);
  refuses(() => reshard(importing('total')), /do not reproduce state\.total in/);
  refuses(() => reshard(importing('count')), /do not reproduce state\.visits\.get\(…\)\.count in/);
});

test('nodes with and without the addon compute the same checksum, whatever the sizes of the chunks', () => {
  const [shard] = new ShardSet(1).shards;
  for (let n = 0; n < 150; n++) shard.call('apply', kv.put(`key-${n + 100}`, 'x'.repeat(n === 149 ? 150_000 : 50 * n)));
  const [native, software] = [loadNative('auto').binding, undefined].map((binding) =>
    checksumOf({ kind: 'kv' }, shard.machine.snapshot(), '', snapshotChecksum(binding)),
  );
  assert.is(native, software);
});

test('the checksum follows the keys of the store and the bytes of a raw machine', () => {
  const withValue = (value: string): number => {
    const [shard] = new ShardSet(1).shards;
    shard.call('apply', kv.put('key', value));
    return checksumOf({ kind: 'kv' }, shard.machine.snapshot());
  };
  const raw: ImageOwner = { kind: 'user', keyed: keyedMachine(() => new Times(), 0) };
  const withTime = (time: number): number => checksumOf(raw, [bytes(JSON.stringify({ key: time }))]);
  assert.equal([withValue('a'), withTime(1)], [withValue('a'), withTime(1)]);
  assert.is.not(withValue('a'), withValue('b'));
  assert.is.not(withTime(1), withTime(2));
});

test('a machine whose restore is async is refused', () => {
  refuses(() => moveTimes({ restore: async () => {} }), /restore is async/);
});

test("a user machine's data is blamed on a switch only if the backup itself names the kv machine", () => {
  const read = (owner: ImageOwner) => () =>
    finish(
      new Repartition({ from: 1, to: 2, routesByTag: true }, owner, new MemoryScratch()).read(
        0,
        imageOf(0, [], head(0)).values(),
      ),
    );
  refuses(read({ kind: 'kv' }), /belongs to the user machine 'times'.* is 'kv'/);
  refuses(read({ kind: 'kv', isNamedByBackup: true }), /was installed during this backup/);
});

test('the checksum ignores the wording of a refusal that is kept under an id, but not the keys around it', () => {
  const withTexts = (refusal: string, before = 'a', after = 'a'): number => {
    const [shard] = new ShardSet(1).shards;
    shard.atomic(item.put(bytes('key'), bytes(before)), item.put(leaseKey(1), bytes(after)));
    for (let id = 1; id <= 9; id++)
      shard.atomic(item.put(Uint8Array.of(...ONCE_KEY, ...new Uint8Array(16).fill(id)), bytes(refusal)));
    return checksumOf({ kind: 'store' }, [sidecarPrefix(), ...copyChunks(shard.machine.snapshot())]);
  };
  assert.is(withTexts('Sold out'), withTexts('No seat is left. '.repeat(3000)));
  assert.is.not(withTexts('Sold out'), withTexts('Sold out', 'b'));
  assert.is.not(withTexts('Sold out'), withTexts('Sold out', 'a', 'b'));
});

test.run();
