/** The steps by which a restore replaces a partition's jobs, with restarts, reshardings and backups between any two. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../src/base/prng.ts';
import { LATEST_LEVEL, RULES_14 } from '../../../src/base/rules.ts';
import { combineMachines } from '../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { SWEPT_PER_STEP } from '../../../src/machine/kv/dropped-partitions.ts';
import { PURGED_PER_STEP } from '../../../src/machine/kv/job-purges.ts';
import { COUNTED_PER_QUERY } from '../../../src/machine/kv/unowned-jobs.ts';
import { item } from '../../../src/wire/kv/encode.ts';
import {
  encodeRestoredJob,
  OP_UNOWNED_JOBS,
  OWNER_ENTRIES,
  ownerPrefix,
  PURGES,
  QUEUES,
  queueKey,
  readJobKey,
  readRestoredJob,
} from '../../../src/wire/kv/job-owners.ts';
import { encodeOperation, OPERATION_BYTES } from '../../../src/wire/kv/message-commands.ts';
import { encodeMessage, MESSAGE_COMMAND, readNumbers } from '../../../src/wire/kv/message-format.ts';
import { addJob } from '../../../src/wire/kv/queue-jobs.ts';
import { ENTRY_JOB, ENTRY_MESSAGE, ENTRY_VALUE, type Entry } from '../../../src/wire/kv/restore-format.ts';
import { RestoringShards } from '../../support/restoring-shards.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const test = suite('unit: the jobs of a restored partition');
const NOTHING = new Uint8Array(0);
const QUEUE_NAMES = ['q0', 'q1', 'q2', 'q3', 'q4'];
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

const entity = defineMachine({
  state: 'store',
  apply(_state, { to, jobs = [], group, send }: Any, context) {
    for (const job of jobs) context.enqueue(to, job, group === undefined ? {} : { group });
    if (send) context.send('k', {}, { partition: send });
  },
  query: () => null,
});
const machine: Any = combineMachines({ name: 'app', version: 1, transactions: 'partitioned', kinds: { '': entity } });

const named = (name: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${name}${at}`);
const jobEntry = (job: string, queue = 'q0'): Entry => ({
  ...{ kind: ENTRY_JOB, timeMs: 0, key: Buffer.from(queue) },
  value: encodeRestoredJob({ id: job, payload: Buffer.from(JSON.stringify(job)) }),
});
const payloadOf = ({ value }: Entry): string => JSON.parse(text((readRestoredJob(value) as Any).payload));
const PADDING = named('{a}{pad}', 3 * SWEPT_PER_STEP).map(
  (key): Entry => ({ kind: ENTRY_VALUE, timeMs: 0, key: Buffer.from(key), value: Buffer.from('1') }),
);

class Cluster extends RestoringShards {
  constructor(count = 2, rules = LATEST_LEVEL, options = {}) {
    super(machine, count, rules, options);
  }

  enqueue(tag: string, jobs: string[], to = 'q0', group?: string): void {
    this.of(tag).propose(`${tag}k`, { to, jobs, group });
  }

  jobs(queue = 'q0'): string[] {
    return this.records(queueKey(queue, 'job/')).map(({ value }) => JSON.parse(text(value)));
  }

  /** Deletes the jobs that may run, with the command of a consumer. */
  finish(queue = 'q0'): number {
    const waiting = this.records(queueKey(queue, 'wait/'));
    const keys = waiting.flatMap(({ key, value }) => [
      key,
      queueKey(queue, `job/${readJobKey(key)?.place}`),
      queueKey(queue, `id/${JSON.parse(text(value)).id}`),
    ]);
    this.write(queue, ...keys.map(item.delete));
    return waiting.length;
  }

  get leftovers(): string[] {
    return [QUEUES, OWNER_ENTRIES, PURGES].flatMap((prefix) => this.records(prefix)).map(({ key }) => text(key));
  }

  countUnowned(): { count: number; queries: number } {
    const total = { count: 0, queries: 0 };
    for (const shard of this.shards) {
      let first: Uint8Array = NOTHING;
      do {
        const reply = shard.answer(encodeOperation(OP_UNOWNED_JOBS, [], first));
        total.count += readNumbers(reply, 1, OPERATION_BYTES)[0];
        total.queries += 1;
        first = reply.subarray(OPERATION_BYTES + 8);
      } while (first.length > 0);
    }
    return total;
  }
}

test('a finished job leaves nothing of its owner', () => {
  const cluster = new Cluster();
  cluster.enqueue('{a}', ['1', '2'], 'q0', 'group');
  cluster.settle();
  assert.is(cluster.records(OWNER_ENTRIES).length, 2);
  assert.equal([cluster.finish(), cluster.finish(), cluster.leftovers], [1, 1, []]);
});

test('a purge takes steps for the jobs of its partition, and none for those of others', () => {
  const cluster = new Cluster(1);
  const others = named('b', 3 * PURGED_PER_STEP);
  cluster.enqueue('{b}', others);
  const stepsFor = (count: number): number => {
    cluster.enqueue('{a}', named('a', count));
    cluster.restore('{a}', []);
    let steps = 0;
    for (cluster.relay(); cluster.records(PURGES).length > 0; cluster.advance()) steps += 1;
    return steps;
  };
  assert.equal([stepsFor(1), stepsFor(4 * PURGED_PER_STEP), cluster.jobs()], [0, 2, others]);
});

test('a partition whose name has the same hash keeps its jobs', () => {
  const seen = new Map<string, string>();
  let pair: string[] = [];
  for (let at = 0; pair.length === 0; at++) {
    const tag = `{${(at * 7919).toString(36)}}`;
    const hash = ownerPrefix(Buffer.from(tag)).join();
    if (seen.has(hash)) pair = [tag, seen.get(hash) as string];
    seen.set(hash, tag);
  }
  const cluster = new Cluster();
  for (const tag of pair) cluster.enqueue(tag, [tag]);
  cluster.settle();
  assert.equal(cluster.backUpJobs(pair[0]).entries().map(payloadOf), [pair[0]]);
  cluster.restore(pair[0], []);
  cluster.settle();
  assert.equal(cluster.jobs(), [pair[1]]);
});

test('the jobs of 0.14 stay, are counted, and do not run twice', () => {
  const cluster = new Cluster(2, RULES_14);
  const earlier = named('earlier', COUNTED_PER_QUERY + 1);
  cluster.enqueue('{a}', earlier, 'q0', 'group');
  const plain = { id: crypto.randomUUID(), payload: Buffer.from('"plain"'), delayMs: 0 };
  cluster.write('q1', ...addJob((key) => queueKey('q1', key), plain));
  cluster.settle();
  cluster.enqueue('{a}', ['under way']);
  const before = cluster.backUpJobs('{a}');
  cluster.settle();
  assert.equal(cluster.records(OWNER_ENTRIES), []);
  for (const shard of cluster.shards) shard.raiseRules(LATEST_LEVEL);
  cluster.enqueue('{b}', named('b', 3 * COUNTED_PER_QUERY));
  cluster.enqueue('{a}', ['undone']);
  cluster.restore('{a}', before.entries());
  cluster.settle();
  assert.equal(
    cluster.jobs().filter((job) => job[0] !== 'b'),
    [...earlier, 'under way'],
  );
  assert.equal([before.unowned, cluster.backUpJobs('{a}').unowned], [earlier.length, earlier.length + 1]);
  assert.equal(cluster.countUnowned(), { count: earlier.length + 1, queries: 3 });
});

test('a restore by a caller of 0.14, or under its rules, leaves the jobs as they are', () => {
  const [byCaller, byRules] = [new Cluster(), new Cluster(2, RULES_14)];
  for (const cluster of [byCaller, byRules]) cluster.enqueue('{a}', ['later']);
  byCaller.restore('{a}', [], NOTHING);
  byRules.restore('{a}', [jobEntry('restored')]);
  for (const cluster of [byCaller, byRules]) {
    cluster.settle();
    assert.equal(cluster.jobs(), ['later']);
  }
});

test('a purge waits for a shard that has yet to reach its rules', () => {
  const cluster = new Cluster(2, RULES_14);
  const queue = QUEUE_NAMES.find((name) => cluster.of(name) !== cluster.of('{a}')) as string;
  cluster.of('{a}').raiseRules(LATEST_LEVEL);
  cluster.restore('{a}', [jobEntry('restored', queue)]);
  cluster.relay();
  assert.equal(cluster.jobs(queue), []);
  cluster.of(queue).raiseRules(LATEST_LEVEL);
  cluster.settle();
  assert.equal(cluster.jobs(queue), ['restored']);
});

test('a purge does not wait for the unpacking behind a message for the old partition, or a queue with its name', () => {
  const cluster = new Cluster(1);
  cluster.enqueue('{a}', ['undone']);
  cluster.settle();
  cluster.of('{b}').propose('{b}k', { send: 'a' });
  cluster.enqueue('{a}', ['undone'], '{a}queue');
  cluster.restore('{a}', PADDING.concat(PADDING, PADDING));
  cluster.relay();
  assert.is(cluster.of('{a}').machine.dueMs(), cluster.of('{a}').logTimeMs);
  assert.equal([cluster.jobs(), cluster.jobs('{a}queue')], [[], []]);
});

test("many jobs leave room for other tenants' messages, and get through behind a message that waits for them", () => {
  const cluster = new Cluster(1, LATEST_LEVEL, { backlogBytesMax: 1 << 19 });
  const jobs = named('a', 4 * SWEPT_PER_STEP);
  const key = Buffer.from('{a}k');
  const own = {
    kind: MESSAGE_COMMAND,
    atMs: 0,
    version: 1,
    from: key,
    to: key,
    extra: NOTHING,
    body: Buffer.from('{}'),
  };
  cluster.restore('{a}', [
    { kind: ENTRY_MESSAGE, timeMs: 0, key: NOTHING, value: encodeMessage(own) },
    ...jobs.map((job) => jobEntry(job)),
  ]);
  for (let round = 0; round < 5; round++) cluster.advance(10);
  cluster.enqueue('{b}', ['b'], 'q1');
  cluster.settle(() => cluster.advance(1000));
  assert.equal([cluster.jobs(), cluster.jobs('q1')], [jobs, ['b']]);
});

test('after a resharding, a purge that is under way in many steps deletes exactly the earlier jobs', () => {
  const cluster = new Cluster(2);
  const [busy, idle] = [0, 1].map((shard) => QUEUE_NAMES.find((name) => cluster.of(name).shard === shard) as string);
  cluster.enqueue('{a}', named('undone', 8 * PURGED_PER_STEP), busy);
  cluster.settle();
  cluster.restore('{a}', [jobEntry('restored', busy), jobEntry('restored', idle)]);
  cluster.relay();
  assert.is(cluster.records(PURGES).length, 1);
  for (const shards of [3, 1]) cluster.reshard(shards);
  cluster.settle();
  assert.equal([cluster.jobs(busy), cluster.jobs(idle)], [['restored'], ['restored']]);
});

test('damaged jobs stop no shard and no channel', () => {
  const cluster = new Cluster();
  const withState = (state: object): Uint8Array => Buffer.from(`${JSON.stringify(state)}\n1`);
  const values = [NOTHING, Buffer.from('null\n'), withState({ id: 1 }), withState({ id: 'x'.repeat(2000) })];
  const damaged = [
    ...[...values, withState({ id: 'x', group: 'x'.repeat(2000) }), Buffer.alloc(1 << 18)].map((value) => ({ value })),
    ...[NOTHING, Buffer.alloc(1000, 'q')].map((key) => ({ key })),
  ];
  cluster.restore('{a}', [...damaged.map((change) => ({ ...jobEntry('x'), ...change })), jobEntry('sound')]);
  cluster.settle();
  assert.equal(cluster.jobs(), ['sound']);
});

test('whatever happens between the steps, each partition has the jobs of its history, in their order', () => {
  for (let seed = 1; seed <= Number(process.env['SEEDS'] ?? 40); seed++) {
    const prng = new Prng(seed);
    const cluster = new Cluster(prng.range(1, 3));
    const model: Record<string, Record<string, string[]>> = {};
    for (const tag of ['{a}', '{b}']) model[tag] = Object.fromEntries(QUEUE_NAMES.map((name) => [name, []]));
    const backups = [{ entries: [] as Entry[], jobs: structuredClone(model['{a}']) }];
    const isClosed = (): boolean => (cluster.of('{a}').machine.store as Any).direct.restores.count > 0;
    const actions = [
      (step: number) => {
        const [tag, to] = [isClosed() ? '{b}' : prng.pick(['{a}', '{a}', '{b}']), prng.pick(QUEUE_NAMES)];
        const jobs = named(`${tag}${step}.`, prng.chance(0.1) ? 4 * PURGED_PER_STEP : 2);
        cluster.enqueue(tag, jobs, to, prng.pick([undefined, 'shared']));
        model[tag][to].push(...jobs);
      },
      () => prng.pick(cluster.shards).relayTo(prng.pick(cluster.shards)),
      () => {
        // The source does not learn of this delivery.
        const target = prng.pick(cluster.shards);
        for (const command of cluster.of('{a}').collect(target.shard, 1 << 16)) target.run(command);
      },
      () => prng.pick([() => cluster.advance(1), () => cluster.restart(), () => cluster.relay()])(),
      () => {
        cluster.reshard(prng.range(1, 4));
        // The ids of new jobs differ from the earlier ones by their date.
        cluster.advance(1);
      },
      () => {
        const entries = cluster.backUpJobs('{a}').entries();
        for (const name of QUEUE_NAMES)
          assert.equal(entries.filter(({ key }) => text(key) === name).map(payloadOf), model['{a}'][name], `${seed}`);
        backups.push({ entries, jobs: structuredClone(model['{a}']) });
      },
      () => {
        const { entries, jobs } = prng.pick(backups);
        cluster.restore('{a}', entries);
        model['{a}'] = structuredClone(jobs);
      },
    ];
    for (let step = 0; step < 30; step++) prng.pick([actions[0], ...actions])(step);
    cluster.settle();
    for (const name of QUEUE_NAMES) {
      const jobs = cluster.jobs(name);
      for (const tag of ['{a}', '{b}'])
        assert.equal(
          jobs.filter((job) => job.startsWith(tag)),
          model[tag][name],
          `seed ${seed}`,
        );
      assert.is(cluster.records(queueKey(name, 'id/')).length, jobs.length, `seed ${seed}`);
      const grouped = cluster.records(queueKey(name, 'group/')).length;
      assert.is(
        cluster.records(queueKey(name, 'wait/')).length,
        jobs.length - Math.max(0, grouped - 1),
        `seed ${seed}`,
      );
    }
    assert.equal(cluster.records(PURGES), []);
  }
});

test.run();
