/**
 * A machine and clients add numbered jobs to groups, while workers at every node run and fail them. Through crashes,
 * restores and reshardings, a job starts only after its predecessor has ended, and every job runs in the end.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Node } from '../../../../src/handles/node.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { type Queue, queue } from '../../../../src/store/recipes/queue.ts';
import type { TakenJob } from '../../../../src/store/recipes/queue-workers.ts';
import { effort } from '../../../support/effort.ts';
import { isExplained } from '../harness/calls.ts';
import { expectToPass } from '../harness/expect.ts';
import { type Host, Killed } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { callAt, launch, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const MACHINE = new URL('../machines/updates-machine.js', import.meta.url).href;
const KEYS = ['ann', 'bob', 'eve'];
const ADDED = ['x', 'y'];

interface Update {
  group: string;
  number: number;
}

/** What the model knows of one group, since the last restore. */
class Line {
  /** The range of the numbers that may start next. */
  lowest = 1;
  highest = 1;
  /** The highest number whose job has succeeded, or is being removed. */
  ended = 0;
  /** The highest number that `add` has acknowledged. */
  added = 0;
  /** The ids that `enqueue` has returned, by number. */
  readonly ids = new Map<number, string>();

  end(number: number): void {
    if (number !== this.lowest) return;
    this.ended = number;
    this.highest = number + 1;
  }
}

class Scene {
  lines = new Map([...KEYS, ...ADDED].map((group) => [group, new Line()]));
  isAdding = true;
  isRunning = true;
  starts = 0;
  readonly #operator: Operator;

  constructor(operator: Operator) {
    this.#operator = operator;
  }

  /** Repeats a step at random nodes. A step that spans a restore sees only the model from before it. */
  async repeat(pauseMs: number, step: (jobs: Queue<Update>, host: Host, lines: Scene['lines']) => Promise<unknown>) {
    const { prng, around } = this.#operator;
    while (this.isRunning) {
      const [host, { lines }] = [prng.pick(this.#operator.members), this];
      const run = async () =>
        host.node && step(queue<Update>(host.node, 'updates', { attemptsMax: 2, timeout: 1000 }), host, lines);
      if (host.node !== undefined)
        await host.execute(run).catch((error) => {
          if (!(error instanceof Killed) && !isExplained(error.code)) around.world.fail(String(error.stack));
        });
      await around.world.sleep(pauseMs * prng.float());
    }
  }

  start(): Promise<unknown> {
    const { prng } = this.#operator;
    const delayMs = (): number => prng.pick([0, 0, 0, 300]);
    const enqueue = this.repeat(500, async (_jobs, host, lines) => {
      const key = prng.pick(KEYS);
      const reply = this.isAdding && (await callAt(host, 'propose', key, delayMs(), { timeout: 1000 }));
      if (Array.isArray(reply)) lines.get(key)?.ids.set(reply[0], reply[1]);
    });
    const add = this.repeat(700, async (jobs, _host, lines) => {
      const group = prng.pick(ADDED);
      const line = lines.get(group) as Line;
      const number = line.added + 1;
      if (!this.isAdding) return;
      await jobs.add({ group, number }, { group, id: `${group}${number}`, delayMs: delayMs() });
      line.added = number;
    });
    const repair = this.repeat(1000, async (jobs, _host, lines) => {
      for await (const { id, value } of jobs.failed()) {
        // Removing frees the id, so that a repeated `add` would count again.
        const removes = KEYS.includes(value.group) && prng.chance(0.5);
        if (removes) lines.get(value.group)?.end(value.number);
        await (removes ? jobs.remove(id) : jobs.retry(id));
      }
    });
    const workers = [1, 2].map(() =>
      this.repeat(100, (jobs, _host, lines) => {
        const controller = new AbortController();
        setTimeout(() => controller.abort(), 600);
        const options = { concurrency: 4, ttlMs: 800, signal: controller.signal, onError: () => {} };
        return jobs.process((job) => this.#work(job, lines), options);
      }),
    );
    return Promise.all([enqueue, add, repair, ...workers]);
  }

  async #work({ id, value: { group, number } }: TakenJob<Update>, lines: Scene['lines']): Promise<void> {
    const { prng, around } = this.#operator;
    const line = lines.get(group) as Line;
    if (number < line.lowest || number > line.highest)
      around.world.fail(`job ${number} of ${group} starts, instead of one from ${line.lowest} to ${line.highest}`);
    if (id !== (line.ids.get(number) ?? id)) around.world.fail(`enqueue has returned another id than ${id}`);
    if (number > line.lowest || line.ended < number) line.lowest = line.highest = number;
    this.starts += 1;
    await around.world.sleep(40 * prng.float());
    if (prng.chance(0.25)) throw new Error('an attempt fails');
    line.end(number);
  }

  async isDone(host: Host): Promise<boolean> {
    const status = () => queue(host.node as Node, 'updates', { timeout: 1000 }).status();
    const counts = await host.execute(status).catch(() => undefined);
    if (counts === undefined || counts.waiting + counts.taken + counts.failed > 0) return false;
    for (const [group, { ended, added }] of this.lines)
      if (KEYS.includes(group) ? ended !== (await callAt(host, 'read', group, null)) : ended < added) return false;
    return true;
  }
}

async function crash(operator: Operator, hosts: readonly Host[]): Promise<void> {
  for (const host of hosts) await host.stop(operator.prng.pick(['kill', 'power cut'] as const));
  await operator.around.world.sleep(1500 * operator.prng.float());
  for (const host of hosts) await launch(operator, host);
}

async function restore(operator: Operator, scene: Scene, shards: number): Promise<void> {
  const [source] = operator.members;
  const before = [...scene.lines].map(([group, { lowest, added }]) => ({ group, lowest, added }));
  await operator.until('a node is backed up', () => source.backUp());
  const lines = before.map(({ group, lowest, added }) => {
    const { highest, ended } = scene.lines.get(group) as Line;
    return [group, Object.assign(new Line(), { lowest, highest, added, ended })] as const;
  });
  await operator.around.world.sleep(500);
  for (const host of operator.members) await host.stop('kill');
  scene.lines = new Map(lines);
  const hosts = [1, 2, 3].map(() => operator.newHost({ members: [] }));
  const change = shards === operator.around.settings.shards ? {} : { shards, machine: MACHINE };
  operator.around.settings.shards = shards;
  for (const host of hosts) {
    Object.assign(host, { backup: source.backup, hasClient: false, isFaulty: true });
    await operator.runTool(host, { name: 'restore', ...change });
  }
  operator.found(hosts, false);
  await operator.start(hosts);
}

async function reshard(operator: Operator, shards: number): Promise<void> {
  const { members, around } = operator;
  for (const host of members) {
    await host.stop('kill');
    host.commandLine = { members: idsOf(members), shards, reshard: 'rolling' };
    await launch(operator, host);
  }
  await operator.until('all have switched', () => members.every(({ node }) => node?.status().shards.length === shards));
  around.settings.shards = shards;
}

const test = suite('sim node job groups');

test('the jobs of a group run in order through crashes, restores and reshardings', async () => {
  await loadHostedMachine(MACHINE);
  const script = async (operator: Operator): Promise<void> => {
    const { prng, around } = operator;
    await startVoters(operator, 3);
    const scene = new Scene(operator);
    const running = scene.start();
    const otherShards = (): number => prng.pick([1, 2, 3].filter((count) => count !== around.settings.shards));
    const faults = [
      () => crash(operator, [prng.pick(operator.members)]),
      () => crash(operator, operator.members),
      () => restore(operator, scene, prng.chance(0.5) ? otherShards() : (around.settings.shards as number)),
      () => reshard(operator, otherShards()),
    ];
    while (faults.length > 0) {
      await around.world.sleep(1500);
      await faults.splice(prng.range(0, faults.length), 1)[0]();
      await operator.ready();
    }
    scene.isAdding = false;
    await operator.until('every job is done', () => scene.isDone(operator.members[0]), 120_000);
    scene.isRunning = false;
    await running;
    assert.ok(scene.starts > 20, `only ${scene.starts} jobs have started`);
  };
  await expectToPass(seedsFrom(1, effort(1, 30)), script, { shards: 2, machine: MACHINE });
});

test.run();
