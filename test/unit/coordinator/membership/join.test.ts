/** How a new node finds its cluster and waits for its place; `integration/nodes/members` does it with real nodes. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { validateNodeOptions } from '../../../../src/config/index.ts';
import { joinCluster, storedExclusions } from '../../../../src/coordinator/membership/join.ts';
import { firstMembers, type MemberEntry, type MemberSet } from '../../../../src/paxos/member-set.ts';
import { clusterIdOf, openNodeDirectory } from '../../../../src/storage/datadir/node-directory.ts';
import type { JoinedCluster, OpenedNodeDirectory } from '../../../../src/storage/datadir/node-metadata.ts';
import { Handshake } from '../../../../src/transport/connection/handshake.ts';
import { Listener } from '../../../../src/transport/connection/listener.ts';
import { codeOf } from '../../../support/code-of.ts';

const config = (join: boolean) =>
  validateNodeOptions({
    id: 2,
    members: '1@127.0.0.1:1,2@127.0.0.1:2',
    durability: 'memory',
    join,
    startTimeoutMs: 100,
  });

const test = suite('coordinator/membership/join');

test('a node that is not joining, or is already a member, opens at once', async () => {
  const asked: (JoinedCluster | undefined)[] = [];
  const known = {
    state: 'member',
    isJoined: true,
    members: firstMembers([{ id: 2, host: 'h', port: 2 }]) as MemberSet | undefined,
  };
  for (const directory of [{ isJoined: false, members: undefined }, known]) {
    const open = (joined: JoinedCluster | undefined): OpenedNodeDirectory => {
      asked.push(joined);
      return directory as OpenedNodeDirectory;
    };
    assert.is(await joinCluster(config(false), undefined, open), directory);
  }
  assert.equal(asked, [undefined, undefined]);
});

test('if no member answers, a new node reports the addresses that it tried and opens nothing', async () => {
  const open = (): never => {
    throw new Error('opened');
  };
  const joining = joinCluster(config(true), undefined, open);
  assert.is(await codeOf(joining), 'ERR_SYNOD_UNREACHABLE');
  assert.match(await joining.then(String, String), /1@127\.0\.0\.1:1: .*ECONNREFUSED/, 'with the cause');
});

test('a node whose known members were all replaced finds the new ones through its settings', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-join-'));
  const identity = { cluster: 'synod', id: 3, memberIds: [1, 2, 3], shards: 1, workers: 1, directory };
  const addresses = { 1: 'a:1', 2: 'b:1', 3: 'c:1' };
  const known = openNodeDirectory({ ...identity, addresses, bootstrap: true, lostReplicas: 'refuse' });
  const { clusterId } = known;
  known.release();
  const entry = (id: number, place: number): MemberEntry => ({
    ...{ id, place, incarnation: 0, isVoter: true },
    ...{ host: 'd', port: 1 },
  });
  const set: MemberSet = { epoch: 5, members: [entry(3, 2), entry(4, 3), entry(5, 0)], removed: [1, 2] };
  const about = JSON.stringify({ clusterId, memberIds: [1, 2, 3], shards: 1, set });
  const self = { clusterId, nodeId: 4, incarnation: 9, bootCounter: 1, shards: 1 };
  const listener = new Listener(undefined, false, {
    onRefused: () => {},
    onLine: (line, release) =>
      void new Handshake(line, {
        ...{ self, answersOnly: true, expect: () => undefined, about: () => about },
        ...{ onDone: release, onFailed: release },
      }),
  });
  const { port } = await listener.listen('127.0.0.1', 0);
  const members = `3@127.0.0.1:1,4@127.0.0.1:${port}`;
  const opened = await joinCluster(validateNodeOptions({ id: 3, members, directory }), undefined, (joined) =>
    openNodeDirectory({ ...identity, memberIds: [3, 4], joined, bootstrap: false, lostReplicas: 'refuse' }),
  );
  assert.equal(opened.members, set);
  assert.equal(
    opened.former.map(({ id, place, host }) => [id, place, host]),
    [[2, 1, 'b']],
    'nobody has its place',
  );
  assert.equal([opened.place, opened.memberIds], [2, [1, 2, 3]]);
  opened.release();
  listener.close();
  rmSync(directory, { recursive: true });
});

test('a rejoining node keeps the exclusions that it was told, even if its first start ends after one write', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-join-'));
  const memberIds = [1, 2, 3];
  const open = (joined?: JoinedCluster): OpenedNodeDirectory =>
    openNodeDirectory({
      ...{ cluster: 'synod', id: 3, memberIds, shards: 1, workers: 1, directory },
      ...{ joined, bootstrap: false, lostReplicas: 'rejoin' },
    });
  const exclusions = [{ id: 2, incarnation: 20, decision: 7, isLifted: false, isFinal: true }];
  open({ clusterId: clusterIdOf('synod', memberIds), memberIds, shards: 1, isBack: 'founder', exclusions }).release();
  const members = memberIds.map((id) => `${id}@127.0.0.1:${id}`);
  const opened = await joinCluster(validateNodeOptions({ id: 3, members, directory }), undefined, open);
  const stored = storedExclusions(opened);
  opened.release();
  rmSync(directory, { recursive: true });
  assert.equal(stored, exclusions);
});

test.run();
