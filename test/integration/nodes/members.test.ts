/** Adds and removes `synod node` processes while clients keep writing. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openClient, text } from '../../../src/client/index.ts';
import { MemberTable } from '../../../src/coordinator/membership/member-table.ts';
import { firstMembers, type MemberEntry, type MemberSet, nextMembers } from '../../../src/paxos/member-set.ts';
import { openNodeDirectory } from '../../../src/storage/datadir/node-directory.ts';
import { effort } from '../../support/effort.ts';
import { freePorts } from '../../support/node-process.ts';
import { type CliResult, runCli, startCli } from '../../support/run-cli.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/nodes/members');
const more = effort(test.skip, test);

/** The pause between commands, which leaves CPU time for the nodes. */
const THINK_MS = 5;

let home = '';
let children: ChildProcess[] = [];
let ports: number[] = [];
let clients: number[] = [];
test.before.each(async () => {
  home = mkdtempSync(join(tmpdir(), 'synod-members-'));
  children = [];
  ports = await freePorts(10);
  clients = ports.splice(5);
});
test.after.each(async () => {
  for (const child of children) if (child.exitCode === null && child.signalCode === null) await kill(child);
  rmSync(home, { recursive: true, force: true });
});

const memberOf = (id: number): string => `${id}@127.0.0.1:${ports[id - 1]}`;
const urlOf = (id: number): string => `http://127.0.0.1:${clients[id - 1]}`;

async function kill(child: ChildProcess): Promise<void> {
  const exited = once(child, 'exit');
  child.kill('SIGKILL');
  await exited;
}

/** Starts node `id` with the given members, and collects its output in `said`. */
function start(id: number, members: readonly number[], ...flags: string[]): { child: ChildProcess; said: string } {
  const settings = ['--id', `${id}`, '--members', members.map(memberOf).join(), '--directory', join(home, `${id}`)];
  const client = ['--client-listen', `${clients[id - 1]}`, '--shards', '3', '--workers', '1'];
  const child = startCli(['node', ...settings, ...client, ...flags]);
  children.push(child);
  const node = { child, said: '' };
  for (const stream of [child.stdout, child.stderr])
    stream?.on('data', (chunk: Buffer) => {
      node.said += chunk;
    });
  return node;
}

const cli = (at: number, ...args: string[]): Promise<CliResult> => runCli([...args, '--url', urlOf(at)]);

async function done(at: number, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await cli(at, ...args);
  assert.is(code, 0, stderr);
  return stdout;
}

async function bootstrap(ids: readonly number[]): Promise<ChildProcess[]> {
  const nodes = ids.map((id) => start(id, ids, '--bootstrap'));
  await until(() => nodes.every(({ said }) => said.includes('is open')), 60_000);
  await done(ids[0] as number, 'status', '--wait', '60', '--ready');
  return nodes.map(({ child }) => child);
}

/** Starts a new node that waits to be added. */
async function joining(id: number, members: readonly number[]): Promise<{ child: ChildProcess; said: string }> {
  const node = start(id, [...members, id], '--join');
  await until(() => node.said.includes(`synod member add ${memberOf(id)}`), 60_000);
  return node;
}

const idsAt = async (at: number): Promise<number[]> =>
  (JSON.parse(await done(at, 'member', 'list', '--json')) as { members: { id: number }[] }).members.map(({ id }) => id);

test('a node is replaced under load: no command fails, and nothing acknowledged is lost', async () => {
  const [, second] = await bootstrap([1, 2, 3]);
  const client = openClient({ url: [urlOf(1), urlOf(3)] });
  const store = kv(client, { codec: text });
  let written = 0;
  let isOver = false;
  const load = (async () => {
    while (!isOver) {
      await store.put(`key ${written}`, `value ${written++}`);
      await pause(THINK_MS);
    }
  })();
  const fourth = await joining(4, [1, 2, 3]);
  await done(1, 'member', 'replace', '2', memberOf(4));
  await until(() => fourth.said.includes('is open'), 60_000);
  await kill(second as ChildProcess);
  const before = written;
  await until(() => written > before + 20, 60_000);
  isOver = true;
  await load;
  await done(1, 'member', 'replace', '2', memberOf(4));
  assert.equal(await idsAt(4), [1, 3, 4]);
  for (const key of [0, written >> 1, written - 1]) assert.is(await done(4, 'get', `key ${key}`), `value ${key}\n`);
  await client.close();
  if (effort(true, false)) return;
  // All nodes restart at new addresses. The settings of the original nodes still list the removed member.
  await Promise.all(children.filter((child) => child.signalCode === null).map(kill));
  ports = await freePorts(5);
  const again = [start(1, [1, 2, 3, 4]), start(3, [1, 3, 4]), start(4, [1, 3, 4])];
  await until(() => again.every(({ said }) => said.includes('is open')), 60_000);
  await done(4, 'status', '--wait', '60', '--ready');
  assert.is(await done(1, 'get', `key ${written - 1}`), `value ${written - 1}\n`);
  assert.match(again[0]?.said ?? '', /different addresses .*synod member add 1@/);
  assert.match(await done(1, 'member', 'add', memberOf(3)), new RegExp(memberOf(3)));
  assert.equal(await idsAt(3), [1, 3, 4]);
  // One node loses its disk and catches up from the others.
  await kill(again[2]?.child as ChildProcess);
  rmSync(join(home, '4'), { recursive: true });
  const back = start(4, [1, 3, 4], '--lost-replicas', 'rejoin');
  await until(() => back.said.includes('is open'), 60_000);
  await done(4, 'status', '--wait', '60', '--ready');
  assert.is(await done(4, 'get', `key ${written - 1}`), `value ${written - 1}\n`);
  await done(3, 'member', 'remove', '1');
  await until(() => again[0]?.said.includes('node 1 was removed') === true, 60_000);
});

more('one node becomes three, and one again', async () => {
  await bootstrap([1]);
  await done(1, 'put', 'a', 'one');
  const joined: { said: string }[] = [];
  for (const id of [2, 3]) {
    const node = await joining(id, [1]);
    joined.push(node);
    await done(1, 'member', 'add', memberOf(id));
    await until(() => node.said.includes('is open'), 60_000);
  }
  assert.equal(await idsAt(3), [1, 2, 3]);
  assert.is(await done(3, 'get', 'a'), 'one\n');
  await done(3, 'member', 'remove', '1');
  await done(3, 'member', 'remove', '2');
  await until(() => joined[0].said.includes('was removed'), 60_000);
  assert.match((await cli(2, 'put', 'a', 'lost')).stderr, /ERR_SYNOD_NO_LEADER: This node was removed/);
  assert.is(await done(2, 'get', 'a', '--consistency', 'stale'), 'one\n');
  await done(3, 'member', 'remove', '2');
  assert.equal(await idsAt(3), [3]);
  await done(3, 'put', 'a', 'two');
  assert.is(await done(3, 'get', 'a'), 'two\n');
});

more(
  'after a full stop with some shards an epoch behind, leaving members are still asked for their votes',
  async () => {
    const ids = [1, 2, 3];
    await bootstrap(ids);
    await done(1, 'put', 'a', 'one');
    await Promise.all(children.map(kill));
    const first = firstMembers(ids.map((id) => ({ id, host: '127.0.0.1', port: ports[id - 1] as number })));
    const [one] = first.members as [MemberEntry];
    // Pretend that each node learned of the change from a shard whose log has since lost it.
    const last = nextMembers(first, [one], 15) as MemberSet;
    for (const id of ids) {
      const identity = { cluster: 'synod', id, memberIds: ids, shards: 3, workers: 1, bootstrap: false };
      const directory = openNodeDirectory({ ...identity, directory: join(home, `${id}`), lostReplicas: 'refuse' });
      directory.noteMembers(last, new MemberTable(first, id, id - 1, { logs: 1, workers: 1 }).besides(last));
      directory.release();
    }
    const again = ids.map((id) => start(id, ids));
    await until(() => again.every(({ said }) => said.includes('is open')), 60_000);
    assert.is(await done(1, 'get', 'a'), 'one\n');
    await until(() => again.slice(1).every(({ said }) => said.includes('was removed')), 60_000);
    assert.equal(await idsAt(1), [1]);
  },
);

more('a node that was down while all members it knew were replaced rejoins through the current members', async () => {
  const [sleeper, ...founders] = await bootstrap([1, 2, 3]);
  await kill(sleeper);
  await joining(4, [1, 2, 3]);
  await done(3, 'member', 'replace', '2', memberOf(4));
  await joining(5, [1, 3, 4]);
  await done(4, 'member', 'replace', '3', memberOf(5));
  await done(4, 'put', 'a', 'meanwhile');
  await Promise.all(founders.filter(({ exitCode }) => exitCode === null).map(kill));
  const woken = start(1, [1, 4, 5]);
  await until(() => woken.said.includes('is open'), 60_000);
  await done(1, 'status', '--wait', '60', '--ready');
  assert.is(await done(1, 'get', 'a'), 'meanwhile\n');
  assert.equal((await idsAt(1)).sort(), [1, 4, 5]);
});

test('an invalid membership change is rejected with a remedy, and changes nothing', async () => {
  await bootstrap([1]);
  const refusals: [string[], RegExp][] = [
    [['add', memberOf(2)], /does not answer .*join/],
    [['remove', '7'], /not a member; the members are 1/],
    [['remove', '1'], /last member cannot be removed/],
    [['replace', '1', memberOf(1)], /cannot replace itself/],
    [['replace', '1', '4'], /expected a member such as/],
  ];
  for (const [args, why] of refusals) {
    const { code, stderr } = await cli(1, 'member', ...args);
    assert.is.not(code, 0);
    assert.match(stderr, why);
  }
  assert.equal(await idsAt(1), [1]);
});

test.run();
