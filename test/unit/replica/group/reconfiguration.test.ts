/** A group whose members change while it runs: three founders, and a fourth that was not there. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Configuration } from '../../../../src/paxos/configuration.ts';
import {
  firstMembers,
  goOn,
  type MemberSet,
  nextMembers,
  type WantedMember,
} from '../../../../src/paxos/member-set.ts';
import { Quorums } from '../../../../src/paxos/quorum.ts';
import { recoverLostState } from '../../../../src/paxos/recovery.ts';
import type { GroupDriver } from '../../../../src/replica/group/driver.ts';
import { ReconfigurationRequest } from '../../../../src/replica/group/reconfiguration.ts';
import type { GroupRunner } from '../../../../src/replica/worker/group-runner.ts';
import type { Transport } from '../../../../src/transport/transport.ts';
import { stateOf } from '../../../support/core.ts';
import { InThreadCluster } from '../../../support/in-thread-cluster.ts';
import { ListMachine } from '../../../support/lane-kit.ts';
import { NodeClient } from '../../../support/node-clients.ts';

const wanted = (...ids: number[]): WantedMember[] =>
  ids.map((id) => ({ id, incarnation: 0, host: 'h', port: id, isVoter: true }));
const FIRST = firstMembers(wanted(1, 2, 3));
const next = (set: MemberSet, ...ids: number[]): MemberSet => nextMembers(set, wanted(...ids), 15) as MemberSet;

function make(): InThreadCluster {
  const cluster = new InThreadCluster(4, () => new ListMachine(), 1, true, undefined, 3);
  cluster.ticks(200);
  assert.is.not(cluster.leader(), -1);
  return cluster;
}

/** Asks member `m` again and again, as a node's own thread does, until so many members are in the epoch of `set`. */
function want(cluster: InThreadCluster, m: number, set: MemberSet, arrived: number, down?: Set<number>): void {
  const epochs = (): number[] => cluster.members.map(({ driver }) => driver.replica.state.configuration.epoch);
  for (let left = 60; left > 0 && epochs().filter((epoch) => epoch === set.epoch).length < arrived; left--) {
    cluster.members[m]?.host.groups[0]?.change?.want(set, true);
    cluster.ticks(10, down);
  }
  assert.ok(epochs().filter((epoch) => epoch === set.epoch).length >= arrived, `epochs ${epochs()}`);
}

const applied = (cluster: InThreadCluster): number[] => cluster.members.map(({ driver }) => driver.applier.commands);

const test = suite('replica/group/reconfiguration');

test('a new node learns, then votes, and the node that it replaces can leave', () => {
  const cluster = make();
  const client = new NodeClient(cluster, 0, 7);
  for (let left = 20; left > 0 && !client.poll(); left--) cluster.ticks(10);
  client.put(11);
  cluster.ticks(20);
  const follower = (cluster.leader() + 1) % 3;
  const joined = next(FIRST, 1, 2, 4);
  want(cluster, follower, joined, 4);
  assert.not(cluster.members[3]?.driver.replica.state.configuration.isVoter);
  client.put(12);
  cluster.ticks(60);
  assert.equal(applied(cluster), [2, 2, 2, 2]);
  want(cluster, 0, goOn(joined, 15) as MemberSet, 4);
  cluster.ticks(60);
  const { replica } = (cluster.members[2] as (typeof cluster.members)[0]).driver;
  assert.equal([replica.state.hasLeft, replica.epochs.isFounded], [true, true]);
  client.put(13);
  cluster.ticks(60, new Set([2]));
  assert.equal(applied(cluster), [3, 3, 2, 3]);
  assert.equal(
    cluster.members.flatMap(({ errors }) => errors),
    [],
  );
});

test('M18: a learner that lags far behind does not become a voter', () => {
  const cluster = make();
  const joined = next(FIRST, 1, 2, 3, 4);
  want(cluster, 0, joined, 3);
  const down = new Set([3]);
  cluster.ticks(100, down);
  const full = goOn(joined, 15) as MemberSet;
  cluster.members[cluster.leader()]?.host.groups[0]?.change?.want(full, false);
  cluster.ticks(60, down);
  assert.is(cluster.members[0]?.driver.replica.state.configuration.epoch, 2);
  want(cluster, 0, full, 4);
});

test('M23: a request that is not repeated expires before the group quiesces', () => {
  const cluster = make();
  const joined = next(FIRST, 1, 2, 3, 4);
  want(cluster, 0, joined, 3);
  const down = new Set([3]);
  cluster.ticks(100, down);
  const [{ change }] = cluster.members[cluster.leader(down)].host.groups as [GroupRunner];
  for (let i = 0; i < 10; i++) {
    change?.want(goOn(joined, 15) as MemberSet, false);
    cluster.ticks(151, down);
    assert.is(change?.isWaiting, false, `asked ${i} times`);
  }
});

test('M18: a member set does not take effect unless a quorum of it is alive', () => {
  const cluster = make();
  const away = (cluster.leader() + 1) % 3;
  const down = new Set([away]);
  cluster.ticks(100, down);
  const leader = cluster.leader();
  const alone = next(FIRST, away + 1);
  cluster.members[leader]?.host.groups[0]?.change?.want(alone, false);
  cluster.ticks(60, down);
  assert.is(cluster.members[leader]?.driver.replica.state.configuration.epoch, 1);
  want(cluster, leader, alone, 3);
});

test('M18: a member that lost its votes does not count toward the quorum of a new member set', () => {
  const cluster = make();
  const leader = cluster.leader();
  const follower = (leader + 1) % 3;
  const state = stateOf((cluster.members[follower] as (typeof cluster.members)[0]).driver.replica);
  // It learns on, and asks for its votes; the third member is away, so that nobody can give them back.
  recoverLostState(state);
  const pair = next(FIRST, leader + 1, follower + 1);
  const away = new Set([3 - leader - follower]);
  for (let left = 10; left > 0; left--) {
    cluster.members[leader]?.host.groups[0]?.change?.want(pair, false);
    cluster.ticks(5, away);
    state.onVotingEvent('loss');
  }
  assert.is(state.configuration.epoch, 1);
});

test('M18: later shards wait for a new member while it is alive, and continue without a dead one', () => {
  const commits = [0, 0, 0, 0];
  const gone = new Set<number>();
  const configuration = new Configuration(2, [1, 2, 3, 4], 0, new Quorums(4, undefined, undefined, 0b0111));
  const replica = {
    isLeader: true,
    state: { tick: 0, configuration, commitWatermark: 100_000 },
    catchUp: { commitOf: (place: number) => commits[place] },
    epochs: { isFit: (place: number) => !gone.has(place), isGone: (place: number) => gone.has(place) },
    quiescence: { recordActivity: () => undefined },
  };
  const driver = { groupId: 5, replica, border: { propose: () => true } } as unknown as GroupDriver;
  const change = new ReconfigurationRequest(driver, {} as Transport);
  const members = FIRST.members.map((one) => (one.id === 3 ? { ...one, id: 4, place: 3 } : one));
  change.want({ epoch: 3, members, removed: [3] }, false);
  assert.is(change.work(), 0, 'node 3 is still needed');
  commits[3] = 99_990;
  assert.is(change.work(), 1);
  commits[3] = 0;
  gone.add(3);
  assert.is(change.work(), 1);
});

test('M23: a request for the wrong epoch, or one that is not repeated, has no effect', () => {
  const cluster = make();
  const leader = cluster.leader();
  const change = cluster.members[leader]?.host.groups[0]?.change;
  change?.want({ ...next(FIRST, 1, 2), epoch: 3 }, false);
  cluster.ticks(30);
  assert.equal([cluster.members[leader]?.driver.replica.state.configuration.epoch, change?.work()], [1, 0]);
  want(cluster, leader, next(FIRST, 1, 2), 3);
  cluster.ticks(200);
  assert.is(cluster.members[leader]?.driver.replica.state.configuration.epoch, 2);
});

test.run();
