/** The jobs of a group run in order. A queue lists and cancels its waiting jobs. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { RULES_13 } from '../../../../src/base/rules.ts';
import { type Claim, JobClaims } from '../../../../src/store/recipes/job-claims.ts';
import { recipeStore } from '../../../../src/store/recipes/namespace.ts';
import { type Queue, queue } from '../../../../src/store/recipes/queue.ts';
import { item } from '../../../../src/wire/kv/encode.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const HOUR_MS = 3_600_000;

/** A queue whose jobs the test claims and finishes itself, with the commands of a worker that knows no groups. */
class Scene {
  readonly cluster = new KvCluster().logRules(RULES_13);
  readonly jobs: Queue<string>;
  readonly #recipe;

  constructor(name = 'updates') {
    const host = this.cluster.process();
    this.jobs = queue<string>(host, name, { attemptsMax: 2 });
    this.#recipe = recipeStore<unknown>(host, 'queue', name);
  }

  async claim(count = 1000): Promise<Claim[]> {
    const { claims } = await new JobClaims(this.#recipe, HOUR_MS).claim(count);
    for (const { hold } of claims) hold.settle();
    return claims;
  }

  async finish({ id, place, hold }: Claim): Promise<void> {
    const { calls, name, handle } = this.#recipe;
    const keys = [hold.heldKey.key, handle.keys.encode(`job/${place}`), handle.keys.encode(`id/${id}`)];
    await calls.atomic(name, { operations: keys.map(item.delete) });
  }

  async waiting(): Promise<{ id: string; value: string; group?: string }[]> {
    const listed = [];
    for await (const job of this.jobs.waiting()) listed.push({ ...job });
    return listed;
  }
}

const idsOf = (jobs: readonly { id: string }[]): string[] => jobs.map(({ id }) => id);

const test = suite('store/recipes/queue groups');

for (const remedy of ['retry', 'remove'] as const)
  test(`a job holds its group through its attempts and its failure, until ${remedy}`, async () => {
    const { cluster, jobs } = new Scene();
    for (const id of ['a1', 'a2', 'b1', 'a3', 'b2']) await jobs.add(id, { id, group: id[0] });
    const started: string[] = [];
    let isBroken = true;
    const controller = new AbortController();
    const work = async ({ value }: { value: string }): Promise<void> => {
      started.push(value);
      if (value === 'a1' && isBroken) throw new Error('broken');
    };
    const working = jobs.process(work, { concurrency: 5, signal: controller.signal, onError: () => {} });
    await until(async () => (await jobs.status()).failed === 1 && (await jobs.status()).taken === 0);
    assert.equal([...started].sort(), ['a1', 'a1', 'b1', 'b2']);
    assert.equal(await jobs.status(), { waiting: 2, taken: 0, failed: 1 });
    assert.equal(await Array.fromAsync(jobs.failed(), ({ id, group }) => [id, group]), [['a1', 'a']]);
    assert.equal([await jobs.cancel('a1'), await jobs.remove('a2')], [false, false]);
    isBroken = false;
    assert.ok(await jobs[remedy]('a1'));
    await until(() => started.includes('a3'));
    controller.abort();
    await working;
    assert.equal(started.slice(4), remedy === 'retry' ? ['a1', 'a2', 'a3'] : ['a2', 'a3']);
    cluster.advance(25 * HOUR_MS);
    assert.is(cluster.machines[0].store?.storeKeys(), 0);
  });

test('one claim reaches a free job behind any number of blocked ones', async () => {
  const scene = new Scene();
  await Promise.all(Array.from({ length: 1100 }, () => scene.jobs.add('blocked', { group: 'busy' })));
  await scene.jobs.add('free', { id: 'free' });
  assert.equal(idsOf(await scene.claim(3)).slice(1), ['free']);
  assert.is((await scene.waiting()).length, 1099);
});

test('the waiting jobs are listed under a low payloadBytesMax', async () => {
  const host = new KvCluster().logRules(RULES_13).process();
  const read = host.read.bind(host);
  let bytesMax = 2048;
  host.read = (key, query, options) =>
    query.length > bytesMax
      ? Promise.reject(new SynodError('ERR_SYNOD_PAYLOAD_TOO_LARGE', 'Too large.'))
      : read(key, query, options);
  const jobs = queue<number>(host, 'updates');
  const values = Array.from({ length: 100 }, (_, i) => i);
  for (const value of values) await jobs.add(value);
  const list = async (): Promise<number[]> => {
    const listed = [];
    for await (const { value } of jobs.waiting()) listed.push(value);
    return listed;
  };
  assert.equal(await list(), values);
  bytesMax = 200;
  assert.is(await codeOf(list()), 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
});

test('the longest group fits the longest name, and other groups are refused', async () => {
  const scene = new Scene('題'.repeat(200));
  for (const id of ['1', '2']) await scene.jobs.add(id, { id, group: 'g'.repeat(256) });
  await scene.finish((await scene.claim())[0]);
  assert.equal(idsOf(await scene.claim()), ['2']);
  for (const group of ['', 'a\0b', '\ud800', 'é'.repeat(129), 7, null])
    assert.is(await codeOf(scene.jobs.add('', { group: group as string })), 'ERR_SYNOD_CONFIG');
});

test('claims, the list and cancellations follow a model', async () => {
  for (let seed = 1; seed <= 5; seed++) {
    const prng = new Prng(seed);
    const scene = new Scene();
    let model: { id: string; group: string | undefined; isDelayed: boolean; claim?: Claim | undefined }[] = [];
    for (let step = 0; step < 150; step++) {
      const picked = model.length > 0 ? prng.pick(model) : undefined;
      const action = prng.pick(['add', 'add', 'add', 'claim', 'claim', 'finish', 'finish', 'cancel', 'wait']);
      if (action === 'add') {
        const [id, group, isDelayed] = [`${step}`, prng.pick([undefined, 'a', 'ar', 'a\x01', 'é']), prng.chance(0.2)];
        const options = { id, ...(group && { group }), delayMs: isDelayed ? HOUR_MS : 0 };
        for (let copy = prng.range(0, 2); copy < 2; copy++) await scene.jobs.add(id, options);
        model.push({ id, group, isDelayed });
      } else if (action === 'claim') {
        const heads = model.filter((job) => !job.group || job === model.find(({ group }) => group === job.group));
        const free = heads.filter(({ isDelayed, claim }) => !isDelayed && claim === undefined).slice(0, 3);
        const claims = await scene.claim(3);
        assert.equal(idsOf(claims), idsOf(free));
        for (const [at, job] of free.entries()) job.claim = claims[at];
      } else if (action === 'finish') {
        const running = model.find(({ claim }) => claim !== undefined);
        if (running?.claim !== undefined) await scene.finish(running.claim);
        model = model.filter((job) => job !== running);
      } else if (action === 'cancel' && picked !== undefined) {
        assert.is(await scene.jobs.cancel(picked.id), picked.claim === undefined);
        model = model.filter((job) => job !== picked || job.claim !== undefined);
      } else if (prng.chance(0.5)) {
        scene.cluster.advance(HOUR_MS);
        for (const job of model) Object.assign(job, { isDelayed: false, claim: undefined });
      }
      const waiting = model.filter(({ claim }) => claim === undefined);
      assert.equal(
        await scene.waiting(),
        waiting.map(({ id, group }) => ({ id, value: id, ...(group && { group }) })),
      );
      assert.is(await scene.jobs.delayed(), model.filter(({ isDelayed }) => isDelayed).length);
    }
    scene.cluster.advance(HOUR_MS);
    for (const { id } of model) assert.ok(await scene.jobs.cancel(id));
    assert.is(scene.cluster.machines[0].store?.storeKeys(), 0);
  }
});

test.run();
