/** Changes of members as an operator types them. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { pendingChangeError } from '../../../../src/api/status/pending-change.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import { type CliResult, runCli } from '../../../support/run-cli.ts';
import { FakeTarget } from '../../../unit/handles/fake-target.ts';

const test = suite('cli/commands/member');

/** A node whose members are what it was asked for last. */
class Changing extends FakeTarget {
  members = [1, 2].map((id) => ({ id, host: '127.0.0.1', port: 7100 + id, votes: true }));
  removed: number[] | undefined = [];
  epoch = 3;

  override status() {
    return { ...super.status(), epoch: this.epoch, isChanging: false, members: this.members, removed: this.removed };
  }

  override async changeMembers(members: string, { standbys, epoch }: { standbys: readonly number[]; epoch?: number }) {
    this.calls.push(`${members} standbys ${standbys.join()} epoch ${epoch}`);
    this.members = members.split(',').map((text) => {
      const [, id, port] = /^(\d+)@127\.0\.0\.1:(\d+)$/.exec(text) as unknown as [string, string, string];
      return { id: Number(id), host: '127.0.0.1', port: Number(port), votes: !standbys.includes(Number(id)) };
    });
  }
}

let target: Changing;
let endpoint: HttpServer;
test.before.each(async () => {
  target = new Changing();
  const listen = { host: '127.0.0.1', port: 0 };
  endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
});
test.after.each(() => endpoint.close());

const run = (...args: string[]): Promise<CliResult> => runCli(['member', ...args, '--url', endpoint.url]);

test('members are listed as text and as JSON', async () => {
  assert.is((await run('list')).stdout, '1@127.0.0.1:7101\n2@127.0.0.1:7102\n');
  const { epoch, isChanging, members } = JSON.parse((await run('list', '--json')).stdout) as ReturnType<
    Changing['status']
  >;
  assert.equal([epoch, isChanging, members], [3, false, target.members]);
});

test('each command requests the complete new member list, with the epoch that it saw', async () => {
  assert.is((await run('add', '4@127.0.0.1:7104', '--standby')).code, 0);
  assert.is((await run('add', '4@127.0.0.1:7104')).code, 0);
  assert.is((await run('replace', '2', '5@127.0.0.1:7105')).code, 0);
  assert.is((await run('remove', '1')).stdout, '4@127.0.0.1:7104\n5@127.0.0.1:7105\n');
  assert.equal(target.calls, [
    '1@127.0.0.1:7101,2@127.0.0.1:7102,4@127.0.0.1:7104 standbys 4 epoch 3',
    '1@127.0.0.1:7101,2@127.0.0.1:7102,4@127.0.0.1:7104 standbys  epoch 3',
    '1@127.0.0.1:7101,4@127.0.0.1:7104,5@127.0.0.1:7105 standbys  epoch 3',
    '4@127.0.0.1:7104,5@127.0.0.1:7105 standbys  epoch 3',
  ]);
});

test('a standby replaces a voter, and a voter does not', async () => {
  assert.is((await run('add', '4@127.0.0.1:7104', '--standby')).code, 0);
  assert.match((await run('replace', '2', '1@127.0.0.1:7101')).stderr, /votes already; use synod member remove 2/);
  assert.is((await run('replace', '2', '4@127.0.0.1:7104')).stdout, '1@127.0.0.1:7101\n4@127.0.0.1:7104\n');
});

test('an unknown member is a usage error, and sends no request', async () => {
  assert.is((await run('remove', '9')).code, 2);
  assert.is((await run('add', '9')).code, 2);
  assert.is((await run('replace', '2')).code, 2);
  assert.equal(target.calls, []);
});

test('repeating a completed removal or replacement succeeds without a request', async () => {
  target.removed = [7];
  assert.is((await run('remove', '7')).code, 0);
  const { code, stdout } = await run('replace', '7', '2@127.0.0.1:7102');
  assert.equal([code, stdout], [0, '1@127.0.0.1:7101\n2@127.0.0.1:7102\n']);
  assert.is((await run('replace', '9', '2@127.0.0.1:7102')).code, 2, 'it never was a member');
  const other = await run('replace', '7', '5@127.0.0.1:7105');
  assert.is(other.code, 2);
  assert.match(other.stderr, /was already removed.*synod member add/);
  target.removed = undefined;
  assert.is((await run('remove', '7')).code, 2, 'an older node does not tell who left');
  assert.equal(target.calls, []);
});

test('a replacement that is repeated while the new node learns names it once', async () => {
  const learner = { id: 5, host: '127.0.0.1', port: 7105, votes: false, isLearning: true };
  target.members.push(learner);
  assert.is((await run('replace', '2', '5@127.0.0.1:7105')).code, 0);
  assert.equal(target.calls, ['1@127.0.0.1:7101,5@127.0.0.1:7105 standbys  epoch 3']);
});

test('removing one of two learners leaves the other one to become a voter', async () => {
  for (const id of [4, 5]) {
    const learner = { id, host: '127.0.0.1', port: 7100 + id, votes: false, isLearning: true };
    target.members.push(learner);
  }
  assert.is((await run('remove', '5')).code, 0);
  assert.equal(target.calls, ['1@127.0.0.1:7101,2@127.0.0.1:7102,4@127.0.0.1:7104 standbys  epoch 3']);
});

test('a change waits for a new node that does not listen yet, and says so', async () => {
  const change = target.changeMembers;
  target.changeMembers = async () => {
    target.changeMembers = change;
    throw new SynodError('ERR_SYNOD_MEMBERS', 'Node 4 at 127.0.0.1:7104 does not answer (unreachable): start it.');
  };
  const { code, stderr } = await run('add', '4@127.0.0.1:7104');
  assert.equal([code, target.calls.length], [0, 1]);
  assert.match(stderr, 'Node 4 at 127.0.0.1:7104 does not answer yet');
});

/** Leaves node 4 a learner for one poll per entry of `links`, and then ends the change with the members `after`. */
function learn(links: { state: string; reason: string }[], after = target.members): void {
  const status = target.status();
  const members = [...status.members, { id: 4, host: '127.0.0.1', port: 7104, votes: false, isLearning: true }];
  target.changeMembers = async () => {
    target.status = () => {
      const link = links.shift();
      if (link === undefined) return { ...status, epoch: 5, members: after };
      return { ...status, epoch: 4, isChanging: true, members, links: [{ node: 4, ...link }] };
    };
    throw pendingChangeError({ members, links: [] });
  };
}
const REFUSED = { state: 'down', reason: 'machine' };

test('a change reports each state of its learner once, and succeeds when the learner recovers', async () => {
  const added = [...target.members, { id: 4, host: '127.0.0.1', port: 7104, votes: true }];
  learn([REFUSED, { ...REFUSED, state: 'connecting' }, { ...REFUSED, state: 'up' }], added);
  const { code, stderr } = await run('add', '4@127.0.0.1:7104');
  const lines = stderr.trim().split('\n');
  assert.equal([code, lines.length], [0, 2]);
  assert.match(lines[0], /Node 4 is not connected \(the state machines differ\).*synod member remove 4/);
  assert.match(lines[1], 'Node 4 is still a learner');
});

test('a wait that times out reports the latest state of the learner', async () => {
  learn([REFUSED]);
  const { code, stderr } = await run('add', '4@127.0.0.1:7104', '--wait', '0');
  assert.is(code, 3);
  assert.match(stderr, /ERR_SYNOD_MEMBERS_BUSY.*the state machines differ/);
});

test('a wait that times out names the learner although the repeated request was refused', async () => {
  learn([REFUSED]);
  const begin = target.changeMembers;
  target.changeMembers = (...args) =>
    begin(...args).catch(() => {
      throw new SynodError('ERR_SYNOD_MEMBERS_BUSY', 'The members have changed since this request was made.');
    });
  const { code, stderr } = await run('add', '4@127.0.0.1:7104', '--wait', '0');
  assert.is(code, 3);
  assert.match(stderr, /ERR_SYNOD_MEMBERS_BUSY.*Node 4 is not connected/);
});

test('a change that is abandoned meanwhile is not reported as continuing, and --json prints only the error', async () => {
  learn([REFUSED]);
  const { code, stderr } = await run('add', '4@127.0.0.1:7104', '--json');
  assert.is(code, 3);
  assert.match(JSON.parse(stderr).error.message, 'changed again by another request');
});

test('no node replaces itself, though it may move or be added again', async () => {
  target.epoch = 1;
  const { code, stderr } = await run('replace', '2', '2@127.0.0.1:7102');
  assert.equal([code, target.calls], [1, []]);
  assert.match(stderr, /ERR_SYNOD_MEMBERS: .*--join.*--lost-replicas rejoin/);
  assert.is((await run('add', '2@127.0.0.1:7102')).code, 0);
  assert.match((await run('replace', '2', '2@127.0.0.1:7202')).stdout, '2@127.0.0.1:7202');
});

test('repeating a completed change of address succeeds, with a warning that nothing was repaired', async () => {
  assert.is((await run('replace', '2', '2@127.0.0.1:7202')).code, 0);
  const { code, stderr } = await run('replace', '2', '2@127.0.0.1:7202');
  assert.equal([code, target.calls.length], [0, 1]);
  assert.match(stderr, /If it lost its disk.*--join/);
});

test.run();
