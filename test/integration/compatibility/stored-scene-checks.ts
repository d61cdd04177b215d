/** Opens the fixtures of stored-scenes-main.ts with this release. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'uvu';
import * as assert from 'uvu/assert';
import * as recipes from '../../../src/client/recipes/index.ts';
import * as synod from '../../../src/index.ts';
import { NODE_FORMAT } from '../../../src/storage/datadir/stored-formats.ts';
import { effort } from '../../support/effort.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { runCli } from '../../support/run-cli.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { HOST_ZONE, type Moment, machineOf, type Scene, type Stage } from './stored-scenes.ts';

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
const api = { ...recipes, ...synod };
// Below ZONED_TEMPORAL_FROM, one method formats in the host's zone, also in a replay.
process.env['TZ'] = HOST_ZONE;

type Later = (stage: Stage) => Promise<void>;

class StoredScene extends MachineModules {
  readonly #scene: Scene;
  readonly #machine: string | undefined;

  constructor(fixture: string, scene: Scene) {
    super();
    unpackFixture(fixture, this.root);
    this.#scene = scene;
    this.#machine = machineOf(scene, this.root, ENTRY);
  }

  #read<Value>(path: string): Value {
    return JSON.parse(readFileSync(join(this.root, path), 'utf8'));
  }

  #machineOf(round: number): { machine?: string } {
    return this.#machine === undefined || (round === 1 && this.#scene.addsMachine) ? {} : { machine: this.#machine };
  }

  /** Starts a node on a directory that holds the state after a round, and compares it with what the writer has seen. */
  async check(name: string, round: number, then?: Later): Promise<void> {
    const { shards, observe } = this.#scene;
    await using db = await synod.openNode<UntypedMachine>({
      ...{ id: 1, members: `1@127.0.0.1:${await freePorts(1)}`, directory: join(this.root, name) },
      ...{ shards, workers: 1, timeoutMs: 120_000, spinUs: 0, ...this.#machineOf(round) },
      logger: { debug() {}, info() {}, warn() {}, error: console.error },
    });
    const stage = { api, db, stored: this.root };
    const seen = await observe(stage, [1, 2].slice(0, round));
    assert.equal(JSON.parse(JSON.stringify(seen)), this.#read<Moment>(`round-${round}.json`).seen);
    await until(() => this.#read<{ format: number }>(`${name}/node.json`).format === NODE_FORMAT);
    await then?.(stage);
  }

  async checkBackup(file: string, round: number, then?: Later): Promise<void> {
    await synod.restore(join(this.root, file), join(this.root, `${file}-restored`));
    await this.check(`${file}-restored`, round, then);
  }

  /** Goes back to the end of a round. */
  async checkEarlier(round: number, then?: Later): Promise<void> {
    const { time } = this.#read<Moment>(`round-${round}.json`);
    const machine = this.#machine === undefined ? [] : ['--machine', this.#machine];
    const command = ['backup', join(this.root, `round-${round}`), '--directory', this.data, '--until', time];
    const { code, stderr } = await runCli([...command, ...machine], { environment: { TZ: HOST_ZONE } });
    assert.is(code, 0, stderr);
    await this.checkBackup(`round-${round}`, round, then);
  }

  /** Runs this release on the directory, with all its rewind files. */
  async runOn(key: string): Promise<void> {
    await using node = await synod.openNode<UntypedMachine>({
      ...{ id: 1, members: `1@127.0.0.1:${await freePorts(1)}`, directory: this.data, shards: this.#scene.shards },
      ...{ rewindMs: Number.MAX_SAFE_INTEGER, ...this.#machineOf(2) },
    });
    await node.propose(key, { type: 'count' });
  }
}

/** Adds the tests of one release's scenes. `later` says what each must do under the rules of this release. */
export function testScenes<Name extends string>(
  test: Test,
  commit: string,
  scenes: Record<Name, Scene>,
  later: Record<Name, Later>,
): void {
  const more = effort(test.skip, test);
  for (const name of Object.keys(scenes) as Name[]) {
    const unpack = (): StoredScene => new StoredScene(`scene-${name}-${commit}.br`, scenes[name]);

    test(`${name}: the log of a killed node replays with its old results, and the new rules then hold`, async () => {
      using stored = unpack();
      await (scenes[name].hasPeers ? stored.checkEarlier(2, later[name]) : stored.check('data', 2, later[name]));
    });

    more(`${name}: its backup restores`, async () => {
      using stored = unpack();
      await stored.checkBackup('backup.synod', 1);
    });

    // A log without a batch has no times.
    if (name === 'unused') continue;
    more(`${name}: --until gives the state after each round`, async () => {
      using stored = unpack();
      for (const round of [1, 2]) await stored.checkEarlier(round);
    });

    if (!scenes[name].retiresLog) continue;
    test(`${name}: --until reaches the rewind files after this release has run on the directory`, async () => {
      using stored = unpack();
      await stored.runOn('ann');
      await stored.checkEarlier(1);
    });
  }
}
