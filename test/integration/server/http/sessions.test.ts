/** Each `HttpSessions` stands for one node; all share the log of one counter. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { type Cluster, openCluster } from '../../../../src/index.ts';
import { HttpSessions, type OpenSession } from '../../../../src/server/http/sessions.ts';
import { codeOf } from '../../../support/code-of.ts';
import { COUNTER_MACHINE } from '../../../support/counter-path.ts';
import { effort } from '../../../support/effort.ts';
import { until } from '../../../support/until.ts';

const MS = 60_000;
let cluster: Cluster;
let before = 0;
const open: OpenSession = (options) => cluster.session(options);
const sumIn = (reply: Uint8Array): number => Buffer.from(reply).readUInt32LE() - before;
const sum = () => cluster.read('sum', new Uint8Array(8)).then(sumIn);
const add = (node: HttpSessions, token: string, number: number, by = 1) =>
  node.propose(token, { number, command: Uint8Array.of(by, 0, 0, 0, 0, 0, 0, 0), checkShard() {} }, MS).then(sumIn);

const test = suite('server/http/sessions');
test.before(async () => {
  cluster = await openCluster({ machine: COUNTER_MACHINE, durability: 'memory', replicas: 1, shards: 1 });
});
test.before.each(async () => {
  before += await sum();
});
test.after(() => cluster.close());

test('a repeated number gets its reply; a gap, an old number and another command are not applied', async () => {
  const node = new HttpSessions(open);
  const { token } = await node.begin('sum', MS);
  const early = [add(node, token, 1), add(node, token, 1), codeOf(add(node, token, 2))];
  assert.equal(await Promise.all(early), [1, 1, 'ERR_SYNOD_FULL']);
  assert.is(await codeOf(add(node, token, 1, 9)), 'ERR_SYNOD_CONFIG');
  assert.is(await codeOf(add(node, token, 3)), 'ERR_SYNOD_CONFIG');
  assert.is(await add(node, token, 2), 2);
  assert.is(await codeOf(add(node, token, 1)), 'ERR_SYNOD_REPLY_EVICTED');
  assert.equal([await add(node, token, 2), await sum()], [2, 2]);
});

test('a session moves between nodes, and its previous node can still close it', async () => {
  const [one, two] = [new HttpSessions(open), new HttpSessions(open)];
  const { token } = await one.begin('sum', MS);
  assert.is(await add(two, token, 1), 1);
  assert.is(await codeOf(add(one, token, 1)), 'ERR_SYNOD_REPLY_EVICTED');
  assert.equal([await add(two, token, 2), await add(one, token, 3), await add(two, token, 4)], [2, 3, 4]);
  assert.equal(await two.resume(token, MS), { token, lastApplied: 4 });
  await one.end(token, MS);
  // The reply to a later command shows that the end of the session is in the log.
  for (let i = 0; i < 2; i++) await cluster.propose('sum', new Uint8Array(8));
  assert.is(await codeOf(add(two, token, 5)), 'ERR_SYNOD_SESSION_EXPIRED');
  await two.end(token, MS);
  assert.is(await sum(), 4);
});

test('a session that has ended says so, even if resharding has moved its key to another shard', async () => {
  const [one, two] = [new HttpSessions(open), new HttpSessions(open)];
  const checkShard = (): never => {
    throw new SynodError('ERR_SYNOD_KEY', 'The key is in another shard.');
  };
  const send = (token: string) => codeOf(one.propose(token, { number: 1, command: new Uint8Array(8), checkShard }, MS));
  assert.is(await send((await one.begin('sum', MS)).token), 'ERR_SYNOD_KEY');
  const { token } = await one.begin('sum', MS);
  await two.end(token, MS);
  for (let i = 0; i < 2; i++) await cluster.propose('sum', new Uint8Array(8));
  assert.is(await send(token), 'ERR_SYNOD_SESSION_EXPIRED');
});

test('a number that is sent to several nodes at once is applied once', async () => {
  const nodes = Array.from({ length: effort(2, 3) }, () => new HttpSessions(open));
  const { token } = await nodes[0].begin('sum', MS);
  const random = new Prng(1);
  for (let number = 1; number <= effort(5, 30); number++) {
    const send = () => codeOf(add(random.pick(nodes), token, number));
    const codes = await Promise.all([send(), send(), send()]);
    for (const code of codes) assert.match(code, /^none|REPLY_EVICTED|OUTCOME_UNKNOWN|TIMEOUT/, code);
    await until(async () => /^none|REPLY_EVICTED/.test(await send()));
    assert.is(await sum(), number);
  }
});

test('a request whose session was taken by another node reports an unknown outcome', async () => {
  let isCut = false;
  const one = new HttpSessions((options) =>
    isCut ? Promise.reject(new SynodError('ERR_SYNOD_TIMEOUT', 'late')) : open(options),
  );
  const { token } = await one.begin('sum', MS);
  await new HttpSessions(open).resume(token, MS);
  isCut = true;
  assert.is(await codeOf(add(one, token, 1)), 'ERR_SYNOD_OUTCOME_UNKNOWN');
});

test('a resume that other nodes overtook is retried', async () => {
  const { token } = await new HttpSessions(open).begin('sum', MS);
  let losses = 3;
  const gone = new SynodError('ERR_SYNOD_SESSION_EXPIRED', 'overtaken');
  const node = new HttpSessions((options) => (losses-- > 0 ? Promise.reject(gone) : open(options)));
  assert.is(await add(node, token, 1), 1);
  losses = 0;
  assert.is(await codeOf(add(node, token, 3)), 'ERR_SYNOD_CONFIG');
  assert.is(losses, -1, 'any other refusal is final');
});

test('the numbers of cached and of unclosed sessions are limited', async () => {
  const node = new HttpSessions(open, { sessionsMax: 1, unclosed: 2 });
  const [a, b] = [(await node.begin('sum', MS)).token, (await node.begin('sum', MS)).token];
  assert.is(await codeOf(node.begin('sum', MS)), 'ERR_SYNOD_SESSIONS_FULL');
  assert.equal(await Promise.all([add(node, a, 1), codeOf(add(node, b, 1))]), [1, 'ERR_SYNOD_FULL']);
  assert.is(await add(node, b, 1), 2);
  assert.is(await codeOf(add(node, a, 1)), 'ERR_SYNOD_REPLY_EVICTED');
  await node.end(a, MS);
  await node.begin('sum', MS);
  // This is more sessions than a shard has lanes.
  const forgetful = new HttpSessions(open, { sessionsMax: 1, unclosed: 1, unclosedMs: 0 });
  for (let i = 0; i < effort(2, 70); i++) await forgetful.begin('sum', MS);
});

test.run();
