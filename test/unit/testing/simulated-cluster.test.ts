/** The single-threaded cluster answers commands and loses none while replicas crash or lose their disks. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SimulatedCluster, SimulatedMemory } from '../../../src/testing/simulated-cluster.ts';
import { CounterMachine } from '../../support/counter.ts';
import { hosted } from '../../support/hosted.ts';

const COMMAND = new Uint8Array(Int32Array.of(3, 0).buffer);

/** Adds 3, and resolves with the sum. */
function add(cluster: SimulatedCluster): number {
  const { lane } = cluster;
  let offset = lane.claim(COMMAND.length);
  for (; offset < 0; offset = lane.claim(COMMAND.length)) cluster.tick();
  lane.memory.set(COMMAND, offset);
  lane.publish();
  let sum = 0;
  const read = (_number: number, _status: number, bytes: Uint8Array, at: number): void => {
    sum = new DataView(bytes.buffer, at).getInt32(0, true);
  };
  while (lane.poll(read, 1) === 0) cluster.tick();
  return sum;
}

const memory = new SimulatedMemory(3);
const createMachine = () => hosted(new CounterMachine());

const test = suite('testing/simulated-cluster');

test('the cluster continues without one replica, which recovers from its own log and snapshot or from its peers', () => {
  const cluster = new SimulatedCluster(memory, { seed: 1, createMachine });
  assert.is(add(cluster), 3);
  for (const replica of [0, 1, 2]) {
    cluster.takeSnapshot(replica);
    cluster.crash(replica);
    if (replica > 0) cluster.forget(replica);
    assert.not(cluster.isWhole);
    assert.is(add(cluster), 6 + 6 * replica);
    cluster.start(replica);
    assert.is(add(cluster), 9 + 6 * replica);
    while (!cluster.isSettled) cluster.tick();
  }
  assert.is(cluster.failure, undefined);
});

test('a partitioned or stalled replica does not respond, and catches up afterwards', () => {
  const cluster = new SimulatedCluster(memory, { seed: 2, createMachine });
  add(cluster);
  cluster.link(0, 1, false);
  cluster.link(0, 2, false);
  assert.is(add(cluster), 6);
  cluster.link(0, 1, true);
  cluster.link(0, 2, true);
  cluster.silent.add(1);
  assert.is(add(cluster), 9);
  cluster.silent.clear();
  while (!cluster.isSettled) cluster.tick();
});

test.run();
