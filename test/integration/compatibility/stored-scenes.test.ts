/** Release 0.13 wrote these fixtures through stored-scenes-main.ts. They must never be regenerated. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import * as recipes from '../../../src/client/recipes/index.ts';
import * as synod from '../../../src/index.ts';
import { NODE_FORMAT } from '../../../src/storage/datadir/stored-formats.ts';
import { effort } from '../../support/effort.ts';
import { writeHabits } from '../../support/habits-13.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { runCli } from '../../support/run-cli.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { HOST_ZONE, type Moment, SCENES, type Scene, type SceneName, type Stage } from './stored-scenes.ts';
import { NEW_RULES } from './stored-scenes-later.ts';

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
const api = { ...recipes, ...synod };
// Below ZONED_TEMPORAL_FROM, one method formats in the host's zone, also in a replay.
process.env['TZ'] = HOST_ZONE;

const test = suite('commands of release 0.13 that rely on its rules');
const more = effort(test.skip, test);

class StoredScene extends MachineModules {
  readonly #scene: Scene;
  readonly #machine: string | undefined;

  constructor(name: SceneName) {
    super();
    unpackFixture(`scene-${name}-afc8f294.br`, this.root);
    this.#scene = SCENES[name];
    this.#machine = this.#scene.form && writeHabits(this.root, ENTRY, this.#scene.form);
  }

  #read<Value>(path: string): Value {
    return JSON.parse(readFileSync(join(this.root, path), 'utf8'));
  }

  #machineOf(round: number): { machine?: string } {
    return this.#machine === undefined || (round === 1 && this.#scene.addsMachine) ? {} : { machine: this.#machine };
  }

  /** Starts a node on a directory that holds the state after a round, and compares it with what 0.13 has seen. */
  async check(name: string, round: number, then?: (stage: Stage) => Promise<void>): Promise<void> {
    const { shards, observe } = this.#scene;
    await using db = await synod.openNode<UntypedMachine>({
      ...{ id: 1, members: `1@127.0.0.1:${await freePorts(1)}`, directory: join(this.root, name) },
      ...{ shards, workers: 1, timeoutMs: 120_000, spinUs: 0, ...this.#machineOf(round) },
      logger: { debug() {}, info() {}, warn() {}, error: console.error },
    });
    const seen = await observe({ api, db }, [1, 2].slice(0, round));
    assert.equal(JSON.parse(JSON.stringify(seen)), this.#read<Moment>(`round-${round}.json`).seen);
    await until(() => this.#read<{ format: number }>(`${name}/node.json`).format === NODE_FORMAT);
    await then?.({ api, db });
  }

  async checkBackup(file: string, round: number): Promise<void> {
    await synod.restore(join(this.root, file), join(this.root, `${file}-restored`));
    await this.check(`${file}-restored`, round);
  }

  /** Goes back to the end of a round. */
  async checkEarlier(round: number): Promise<void> {
    const { time } = this.#read<Moment>(`round-${round}.json`);
    const machine = this.#machine === undefined ? [] : ['--machine', this.#machine];
    const command = ['backup', join(this.root, `round-${round}`), '--directory', this.data, '--until', time];
    const { code, stderr } = await runCli([...command, ...machine], { environment: { TZ: HOST_ZONE } });
    assert.is(code, 0, stderr);
    await this.checkBackup(`round-${round}`, round);
  }
}

for (const name of Object.keys(SCENES) as SceneName[]) {
  test(`${name}: the log of a killed node replays with its old results, and the new rules then hold`, async () => {
    using stored = new StoredScene(name);
    await stored.check('data', 2, NEW_RULES[name]);
  });

  more(`${name}: its backup restores`, async () => {
    using stored = new StoredScene(name);
    await stored.checkBackup('backup.synod', 1);
  });

  // A log without a batch has no times.
  if (name === 'unused') continue;
  more(`${name}: --until gives the state after each round`, async () => {
    using stored = new StoredScene(name);
    for (const round of [1, 2]) await stored.checkEarlier(round);
  });
}

test('--until reaches the rewind files of 0.13 after this release has run on the directory', async () => {
  using stored = new StoredScene('errors');
  const machine = writeHabits(stored.root, ENTRY, 'sharded');
  const own = { id: 1, members: `1@127.0.0.1:${await freePorts(1)}`, directory: stored.data };
  const node = await synod.openNode<UntypedMachine>({ ...own, machine, shards: 2, rewindMs: Number.MAX_SAFE_INTEGER });
  await node.propose('ann', { type: 'count' }).finally(() => node.close());
  await stored.checkEarlier(1);
});

test.run();
