/**
 * Random trees of calls agree with a model, as single commands and as entries of transactions. They run in batches under
 * both codecs.
 */
import { deepStrictEqual } from 'node:assert';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import { json } from '../../src/api/codecs/codecs.ts';
import { structured } from '../../src/api/codecs/structured-codec.ts';
import { atomicProtocol } from '../../src/machine-calls/atomic-calls.ts';
import { outcomeOf, ScriptModel, SINK, type Step, scriptMachine, TIMER_MS } from '../support/call-trees.ts';
import { effort } from '../support/effort.ts';
import { MessageShard } from '../support/message-shards.ts';

const test = suite('nested calls');

const numbered = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${prefix}${i}`);
/** Few keys and names make calls meet. The others exceed the counts up to which both are searched linearly. */
const KEYS = ['a', 'b', 'é', ...numbered('k', 24)];
const NAMES = numbered('n', 12);
const mostlyFirst = (all: string[]) => fc.oneof(fc.constantFrom(...all.slice(0, 3)), fc.constantFrom(...all));
const [key, name] = [mostlyFirst(KEYS), mostlyFirst(NAMES)];
const value = fc.oneof(fc.integer(), fc.string(), fc.array(fc.nat(), { maxLength: 2 }));
const record = <Shape>(shape: { [Field in keyof Shape]: fc.Arbitrary<Shape[Field]> }) =>
  fc.record(shape).map((fields) => ({ ...fields }));

function stepsOf(depth: number): fc.Arbitrary<Step[]> {
  const put = record({ put: name, value });
  const simple: fc.Arbitrary<Step>[] = [
    put,
    put,
    record({ drop: name }),
    record({ get: name }),
    record({ list: fc.integer({ min: 1, max: 13 }), reverse: fc.boolean() }),
    record({ timer: name, cancels: fc.boolean() }),
    record({ send: name }),
    fc.constant({ enqueue: true }),
  ];
  const single = fc.oneof(...simple).map((step) => [step]);
  const choices = [
    { weight: 16, arbitrary: single },
    { weight: 1, arbitrary: fc.constant<Step[]>([{ fail: true }]) },
    { weight: 1, arbitrary: fc.constant(NAMES.map((put): Step => ({ put, value: depth }))) },
    {
      weight: 1,
      arbitrary: fc.constant(
        KEYS.map((to): Step => ({ key: to, steps: [{ put: 'n1', value: depth }], catches: true })),
      ),
    },
  ];
  const catches = fc.constantFrom(true, true, true, false);
  if (depth > 0)
    choices.push({ weight: 10, arbitrary: record({ key, steps: stepsOf(depth - 1), catches }).map((step) => [step]) });
  return fc.array(fc.oneof(...choices), { maxLength: 6 }).map((groups) => groups.flat());
}

type Transaction = [string, Step[]][];
const transaction = fc.array(fc.tuple(key, stepsOf(3)), { minLength: 1, maxLength: 3 });
const batches = fc.array(fc.array(transaction, { minLength: 1, maxLength: 8 }), { minLength: 1, maxLength: 4 });

function check(log: Transaction[][], isJson: boolean): void {
  const shard = new MessageShard(scriptMachine({ codec: isJson ? json : structured }), 0, 1).withLatestRules();
  const [single, atomic, model] = [shard.protocol, atomicProtocol(shard.protocol), new ScriptModel()];
  const encode = (entries: Transaction): Uint8Array => {
    const commands = entries.map(([at, steps]) => [at, { type: 'run', steps }] as const);
    return commands.length === 1 ? single.encodeCommand(...commands[0]) : atomic.encodeCommand('', commands).slice();
  };
  const decode = (reply: Uint8Array, { length }: Transaction): unknown => {
    try {
      return length === 1 ? [single.decodeReply(reply)] : atomic.decodeReply(reply);
    } catch (error) {
      return outcomeOf(error);
    }
  };
  // After these reads, the kv machine prefetches their names.
  const reads = encode([['a', NAMES.slice(0, 2).map((get) => ({ get }))]]);
  shard.apply(...Array.from({ length: 40 }, () => reads));
  for (const batch of log) {
    const replies = shard.apply(...batch.map(encode));
    deepStrictEqual(
      replies.map((reply, i) => decode(reply, batch[i])),
      batch.map((entries) => model.propose(entries)),
    );
  }
  shard.logTimeMs += TIMER_MS;
  for (let round = 0; round < 2; round++) {
    shard.apply();
    shard.relayTo(shard);
  }
  for (const at of KEYS) deepStrictEqual(shard.read(at), model.data[at] ?? {});
  deepStrictEqual([shard.read(SINK), shard.countJobs('jobs')], [model.sink, model.jobs]);
}

test('replies, data, timers, messages and jobs agree with a model that copies the state', async () => {
  const property = fc.property(batches, fc.boolean(), check);
  await fc.assert(property, { numRuns: effort(80, 4000) });
});

test.run();
