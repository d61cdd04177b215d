/** Steps for scripts that load three nodes with the jobs of costly-machine.ts. */
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import {
  ELECTION_JITTER_TICKS,
  ELECTION_TIMEOUT_TICKS,
  HEARTBEAT_TICKS,
  TICK_MS,
} from '../../../../src/base/limits.ts';
import type { NodeOptions } from '../../../../src/config/index.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { leaderFirst, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import type { Job } from '../machines/costly-machine.ts';

export type CostlyNode = Omit<Node, 'propose' | 'read'> & {
  propose(key: string, job: Job, options?: object): Promise<unknown>;
  read(key: string, job: Job, options?: object): Promise<number[]>;
};

export const costly = (kind: 'store' | 'plain', version = 1): string =>
  new URL(`../machines/costly-machine.js?kind=${kind}&version=${version}`, import.meta.url).href;

/** The ticks and the lanes of production, on which the windows depend. */
export const COSTLY_SETTINGS: NodeOptions = {
  ...{ shards: 1, tickMs: TICK_MS, heartbeatTicks: HEARTBEAT_TICKS, snapshotLogBytes: 0 },
  ...{ electionTimeoutTicks: ELECTION_TIMEOUT_TICKS, electionJitterTicks: ELECTION_JITTER_TICKS },
  ...{ laneBytes: 1 << 20, payloadBytesMax: 1 << 14, machine: costly('store') },
};

export const at = <Result>(host: Host, run: (node: CostlyNode) => Result | Promise<Result>): Promise<Result> =>
  host.execute(() => run(host.node as never));

/** Starts three voters, of which the first leads shard 0. */
export async function startCostlyNodes(operator: Operator): Promise<Host[]> {
  const { world } = operator.around;
  operator.network.latencyMs = 1;
  world.shortIntervalMs = 10;
  world.costOf = (ms) => ms;
  const hosts = await startVoters(operator, 3);
  for (const host of hosts) host.isFaulty = false;
  await operator.until('the preferred leaders lead', () =>
    hosts.every(({ node }) => node?.status().shards.every(({ leader, preferred }) => leader === preferred)),
  );
  return leaderFirst(hosts);
}

/** Runs `script` on the voters of `startCostlyNodes`. */
export async function onCostlyNodes(
  script: (operator: Operator, hosts: Host[]) => Promise<void>,
  settings: NodeOptions = {},
): Promise<void> {
  const play = async (operator: Operator): Promise<void> => script(operator, await startCostlyNodes(operator));
  await expectToPass(seedsFrom(1, effort(1, 4)), play, { ...COSTLY_SETTINGS, ...settings });
}

export interface Ending {
  id: number;
  /** The code of the error, or 'ok'. */
  code: string;
  message: string;
  atMs: number;
}

/** Numbers the calls of a script, and records how each has ended. */
export class Calls {
  readonly endings: Ending[] = [];
  sent = 0;

  /** The caller must run in a node's process. */
  async make(call: (id: number) => Promise<unknown>): Promise<void> {
    const id = ++this.sent;
    const { code, message } = await call(id).then(
      () => ({ code: 'ok', message: '' }),
      (error: SynodError) => error,
    );
    this.endings.push({ id, code, message, atMs: performance.now() });
  }

  with(code: string): Ending[] {
    return this.endings.filter((ending) => ending.code === code);
  }

  /** Requires that `ids` has each acknowledged command once, and none that was reported as not applied. */
  expectApplied(ids: readonly number[]): void {
    const applied = new Set(ids);
    assert.is(applied.size, ids.length, 'a command was applied twice');
    assert.not(
      this.with('ok').some(({ id }) => !applied.has(id)),
      'an acknowledged command is missing',
    );
    assert.not(
      this.with('ERR_SYNOD_TIMEOUT').some(({ id }) => applied.has(id)),
      'a refused command was applied',
    );
  }
}
