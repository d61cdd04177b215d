/** Commands with an id apply once through upgrades, restarts, downtime and drops, whichever form their records have. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { routeHashOf } from '../../src/api/routing.ts';
import { ID_LOG_FROM, RULES_08, RULES_13, rulesOf } from '../../src/base/rules.ts';
import { combineMachines, defineMachine } from '../../src/index.ts';
import { SWEPT_PER_STEP } from '../../src/machine/kv/dropped-partitions.ts';
import type { KvMachine } from '../../src/machine/kv/machine.ts';
import { hashCommandId, hashWriteId } from '../../src/store/command-ids.ts';
import { CommandWriter } from '../../src/wire/kv/command-writer.ts';
import { encodeAtomic, encodeUpgrade, item } from '../../src/wire/kv/encode.ts';
import { sidecarPrefix } from '../../src/wire/kv/layout.ts';
import { LOGGED_TAG_BYTES_MAX } from '../../src/wire/kv/logged-ids.ts';
import { encodeOperation } from '../../src/wire/kv/message-commands.ts';
import { OP_DROP } from '../../src/wire/kv/partition-format.ts';
import { encodeRequest, REQUEST_REPLY_HEADER_BYTES } from '../../src/wire/kv/request.ts';
import { AppliedMachine } from '../support/applied-machine.ts';
import { effort } from '../support/effort.ts';
import { copyChunks } from '../support/shard-set.ts';

const test = suite('property: ids');

const FINGERPRINT = new Uint8Array(8);
/** Its ids are too long for the log. Under RULES_08 they have no routing hash either, so no drop finds them. */
const LONG_TAG = `{${'x'.repeat(LOGGED_TAG_BYTES_MAX - 1)}}`;
const LEVELS = [RULES_08, RULES_13, ID_LOG_FROM];
const counter = defineMachine({
  state: 'store',
  apply(state) {
    state.put('n', (state.get('n') ?? 0) + 1);
    return state.get('n');
  },
  query: (state) => state.get('n') ?? 0,
});
const machine = combineMachines({ name: 'counters', version: 1, transactions: 'partitioned', kinds: { '': counter } });
const marked = (command: Uint8Array): Uint8Array => Uint8Array.of(...sidecarPrefix(), ...command);

class Replica extends AppliedMachine {
  constructor(level: number) {
    super(machine as never, {}, { kind: 'partitioned' });
    // An outage at log time 0 would advance it.
    this.logTimeMs = 1;
    this.raiseRules(rulesOf(level, true));
    this.apply(marked(encodeUpgrade(4)));
  }

  get kv(): KvMachine {
    return this.machine.store as KvMachine;
  }

  get image(): Buffer {
    return Buffer.concat(copyChunks(this.machine.snapshot()));
  }

  /** Increments a counter of the machine, or of the store if `tag` is empty. Returns the reply. */
  increment(tag: string, id: string, keptMs: number): unknown {
    if (tag === '') {
      const command = encodeAtomic([], [item.increment(Buffer.from('n'), 1)]);
      const write = new CommandWriter().idempotent(hashWriteId(id, 'n'), FINGERPRINT, keptMs, command, 0);
      return Number.parseInt(Buffer.from(this.apply(marked(write))[0].subarray(32)).toString(), 10);
    }
    const key = `${tag}k`;
    const command = this.protocol.encodeCommand(key, 0);
    const [reply] = this.apply(encodeRequest(hashCommandId(id, key), FINGERPRINT, keptMs, command, routeHashOf(key)));
    return this.protocol.decodeReply(reply.subarray(REQUEST_REPLY_HEADER_BYTES));
  }

  /** Returns the number of further batches that the drop takes. */
  drop(tag: string): number {
    this.apply(encodeOperation(OP_DROP, [], Buffer.from(tag)));
    let batches = 0;
    for (; this.kv.records.drops.count > 0; batches++) this.apply();
    return batches;
  }
}

const step = fc.record({
  kind: fc.constantFrom('call', 'call', 'call', 'call', 'call', 'wait', 'outage', 'drop', 'restart', 'upgrade'),
  tag: fc.constantFrom('', '{a}', '{abc}', LONG_TAG),
  id: fc.constantFrom('p', 'q', 'r'),
  ms: fc.constantFrom(1, 64, 70, 79, 1000, 2 ** 40),
});

test('a repeat gets the first reply for exactly its time, and a restarted replica keeps the same state', async () => {
  await fc.assert(
    fc.property(fc.nat(2), fc.array(step, { maxLength: 60, size: 'max' }), (first, steps) => {
      let level = first;
      const replicas = [new Replica(LEVELS[level]), new Replica(LEVELS[level])];
      const partitions = new Map<string, { count: number; ids: Map<string, { reply: number; endMs: number }> }>();
      for (const { kind, tag, id, ms } of steps) {
        if (kind === 'restart') replicas[1].restart(machine as never);
        else if (kind === 'wait') for (const replica of replicas) replica.logTimeMs += Math.min(ms, 999);
        else if (kind === 'outage') {
          for (const replica of replicas)
            Object.assign(replica, { downMsMax: 5000, downtimeMs: replica.downtimeMs + 5000 }).apply();
        } else if (kind === 'upgrade' && level < 2) {
          level += 1;
          for (const replica of replicas) replica.raiseRules(rulesOf(LEVELS[level], true));
        } else if (kind === 'drop' && level > 0 && tag !== '') {
          partitions.delete(tag);
          for (const replica of replicas) replica.drop(tag);
        } else if (kind === 'call' && (level > 0 || tag !== LONG_TAG)) {
          const partition = partitions.getOrInsert(tag, { count: 0, ids: new Map() });
          const { logTimeMs } = replicas[0];
          if ((partition.ids.get(id)?.endMs ?? 0) <= logTimeMs)
            partition.ids.set(id, { reply: ++partition.count, endMs: logTimeMs + ms });
          for (const replica of replicas) assert.is(replica.increment(tag, id, ms), partition.ids.get(id)?.reply);
        }
        for (const replica of replicas) replica.downMsMax = 0;
      }
      assert.ok(replicas[0].image.equals(replicas[1].image));
    }),
    { numRuns: effort(60, 600) },
  );
});

test('ids enter the log only under its rules', () => {
  for (const level of LEVELS) {
    const replica = new Replica(level);
    for (const tag of ['', '{a}']) replica.increment(tag, 'p', 1000);
    assert.is(replica.kv.records.store.ids.count, level === ID_LOG_FROM ? 2 : 0);
  }
});

test("a drop reads the store's ids of 0.13 only under its rules, or beside a partition's id without a tag", () => {
  const replica = new Replica(RULES_08);
  replica.increment('{a}', 'p', 10_000);
  replica.raiseRules(rulesOf(RULES_13, true));
  for (let n = 0; n < SWEPT_PER_STEP; n++) replica.increment('', `id ${n}`, 10_000);
  replica.raiseRules(rulesOf(ID_LOG_FROM, true));
  assert.equal([replica.drop('{b}'), replica.drop('{a}'), replica.drop('{b}')], [1, 1, 0]);
  const earlier = new Replica(RULES_13);
  for (let n = 0; n < SWEPT_PER_STEP; n++) earlier.increment('', `id ${n}`, 10_000);
  assert.is(earlier.drop('{b}'), 1);
});

test.run();
