import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { REASONS } from '../../../../src/api/status/link-reasons.ts';
import type { MemberOverview } from '../../../../src/api/status/overview.ts';
import { assessHealth, type HealthInput } from '../../../../src/server/monitor/health.ts';
import { describeRefusal } from '../../../../src/server/monitor/refusal-remedies.ts';

const member = (id: number, changes: Partial<MemberOverview> = {}): MemberOverview => ({
  name: `node ${id}`,
  address: `10.0.0.${id}:7101`,
  url: null,
  state: 'up',
  since: id,
  log: 'sound',
  votes: true,
  flushMs: 0.4,
  behind: 0,
  unlinked: [],
  free: 1e9,
  logRate: 0,
  kept: 0,
  restarts: 0,
  isHeard: true,
  certificateEnd: null,
  snapshotAgeMs: null,
  ...changes,
});

const cluster = (changes: Partial<HealthInput> = {}, ...nodes: Partial<MemberOverview>[]): HealthInput => ({
  kind: 'node',
  nodes: [0, 1, 2].map((index) => member(index + 1, nodes[index])),
  leaderless: 0,
  shards: 4,
  isStarting: false,
  at: 0,
  ...changes,
});

const test = suite('server/monitor/health');

test('a healthy cluster reports how many members may fail', () => {
  const verdict = assessHealth(cluster());
  assert.equal([verdict.level, verdict.title, verdict.voting, verdict.needed], ['ok', 'Serving', 3, 2]);
  assert.match(verdict.text, /Any one node may fail/);
  assert.equal(verdict.problems, []);
});

test('a single member serves and reports that it is the only one', () => {
  const alone = { ...cluster(), nodes: [member(1)] };
  assert.equal(
    [assessHealth(alone).level, assessHealth(alone).text],
    ['ok', 'Every shard has a leader, every node is up. It is the only node.'],
  );
});

test('a missing member is named, with what to do', () => {
  const verdict = assessHealth(cluster({}, {}, { state: 'down' }));
  assert.equal([verdict.level, verdict.title], ['warn', 'Serving without node 2']);
  assert.match(verdict.text, /No other node may fail now/);
  assert.is(verdict.problems[0]?.what, 'node 2 is down');
  assert.is(verdict.problems[0]?.where, 'on 10.0.0.2');
});

test('a cluster without a majority is not serving, and starting, full, failed or rejoining members do not count', () => {
  const losses: Partial<MemberOverview>[] = [
    { state: 'starting' },
    { log: 'full' },
    { log: 'failed' },
    { votes: false },
  ];
  for (const loss of losses) {
    const verdict = assessHealth(cluster({}, loss, { state: 'down' }));
    assert.equal(
      [verdict.level, verdict.title.split(',')[0], verdict.voting],
      ['bad', 'Not serving', 1],
      JSON.stringify(loss),
    );
    assert.match(verdict.text, /blocked until one more node is available/);
  }
});

test('a node that reaches no majority says so, and does not advise restarting the others', () => {
  const { level, title, text, problems } = assessHealth(
    cluster({ leaderless: 4 }, { state: 'down' }, { state: 'down' }),
  );
  assert.equal([level, title], ['bad', 'No majority in reach']);
  assert.match(text, /cannot reach node 1 and node 2.* may be serving/);
  assert.equal(
    problems.map(({ what }) => what),
    ['node 2 is unreachable', 'node 1 is unreachable'],
  );
  for (const { why } of problems) assert.not.match(why, /start/i);
  const half = [1, 2, 3, 4].map((id) => member(id, id > 2 ? { state: 'down' } : {}));
  assert.is(assessHealth(cluster({ nodes: half })).title, 'Not serving', 'the other half has no majority either');
});

test('a first start names the member that has yet to connect', () => {
  const empty = { votes: false, isNew: true };
  const levels = [true, false].map((isStarting) => {
    const { level, title } = assessHealth(cluster({ isStarting, leaderless: 4 }, empty, empty, { state: 'down' }));
    assert.is(title, 'Waiting for node 3');
    return level;
  });
  assert.equal(levels, ['wait', 'bad']);
});

test('a node that is connecting has no broken link, but promises no spare', () => {
  const { title, text, problems } = assessHealth(cluster({}, { unlinked: [2], isConnecting: true }));
  assert.equal([title, problems], ['Serving, node 1 is starting', []]);
  assert.match(text, /Writes will block if node 2 fails\.$/);
});

test('only a learner is said to vote once it has caught up', () => {
  const textOf = (changes: Partial<MemberOverview>) =>
    assessHealth(cluster({}, { isNonVoting: true, votes: false, ...changes })).text;
  assert.match(textOf({}), /^It is a standby/);
  assert.match(textOf({ isLearning: true }), /^It will vote once/);
});

test('shards without a leader are reported at startup, during elections, and when no shard has one', () => {
  assert.is(assessHealth(cluster({ leaderless: 4, isStarting: true })).title, 'Starting');
  assert.match(assessHealth(cluster({ leaderless: 1 })).text, /1 of 4 shards is electing a leader/);
  assert.is(assessHealth(cluster({ leaderless: 4 })).level, 'bad');
});

test('an unhealthy disk and a rejoining member are reported even if all members are up', () => {
  assert.is(assessHealth(cluster({}, {}, { log: 'slow' })).title, 'Serving, node 2 has a slow disk');
  assert.is(assessHealth(cluster({}, { votes: false })).title, 'Serving, node 1 is catching up');
});

test('five members with a broken link tolerate any one failure, but not any two', () => {
  const nodes = [0, 1, 2, 3, 4].map((index) => member(index + 1, index === 0 ? { unlinked: [1] } : {}));
  assert.match(assessHealth({ ...cluster(), nodes }).text, /Any one node may fail\.$/);
  const whole = nodes.map((node) => ({ ...node, unlinked: [] }));
  assert.match(assessHealth({ ...cluster(), nodes: whole }).text, /Any 2 nodes may fail\.$/);
});

test('a broken link between two running members is reported once, and not for a member that is down', () => {
  const verdict = assessHealth(cluster({}, { unlinked: [2] }, {}, { unlinked: [0] }));
  assert.equal([verdict.level, verdict.title], ['warn', 'Serving, node 1 has no link to node 3']);
  assert.match(verdict.text, /Writes will block if node 2 fails\.$/);
  assert.equal(
    verdict.problems.map(({ what, command }) => [what, command]),
    [['node 1 has no link to node 3', 'nc -vz 10.0.0.3 7101']],
  );
  const [only] = assessHealth(cluster({}, { unlinked: [2] }, {}, { state: 'down' })).problems;
  assert.is(only?.what, 'node 3 is down');
});

test('a certificate that expires within 14 days is reported', () => {
  const day = 86_400_000;
  const verdict = assessHealth(cluster({}, { certificateEnd: 15 * day }, { certificateEnd: 6.5 * day }));
  assert.is(verdict.title, 'Serving, the certificate of node 2 expires in 6 days');
  assert.equal(
    verdict.problems.map(({ level }) => level),
    ['warn'],
  );
  assert.is(assessHealth(cluster({}, { certificateEnd: -day })).problems[0]?.level, 'bad');
});

test('the summary names what ends first, and says if it has ended', () => {
  const list = { certificateEnd: -1, endingPart: 'revocation list' } as const;
  const { title } = assessHealth(cluster({}, { certificateEnd: 1000, endingPart: 'authority' }, list));
  assert.is(title, 'Serving, a revocation list of node 2 has expired');
});

test('the summary names an unusable file, even beside a worse problem', () => {
  const unusable = { unusableFiles: ['/etc/synod/access.yaml'] };
  const { level, title, problems } = assessHealth(cluster({}, {}, unusable));
  assert.equal([level, title, problems.length], ['warn', 'Serving, node 2 cannot use /etc/synod/access.yaml', 1]);
  assert.match(assessHealth(cluster({}, { state: 'down' }, unusable)).title, /without node 1, node 2 cannot use/);
});

test('problems come newest first', () => {
  const { problems } = assessHealth(cluster({}, { log: 'slow', since: 5 }, {}, { state: 'down', since: 9 }));
  assert.equal(
    problems.map(({ what }) => what),
    ['node 3 is down', 'node 1: disk slow'],
  );
});

test('standbys count in no quorum figure', () => {
  const withDown = (...down: number[]) => {
    const nodes = [1, 2, 3, 4, 5].map((id) =>
      member(id, { isNonVoting: id > 3, state: down.includes(id) ? 'down' : 'up' }),
    );
    return assessHealth(cluster({ nodes }));
  };
  assert.equal([withDown().voting, withDown().needed], [3, 2]);
  assert.match(withDown().text, 'Any one voting node may fail.');
  assert.match(withDown(4, 5).text, 'Any one voting node may fail.');
  assert.match(withDown(1).text, 'No other voting node may fail now.');
  assert.equal([withDown(1, 2).level, withDown(1, 2).voting], ['bad', 1]);
});

test('a member that is refused gets the reason instead of the advice to restart it', () => {
  const [problem] = assessHealth(cluster({}, { state: 'down', refusal: 'the shard counts differ' })).problems;
  assert.is(problem.what, 'node 1 cannot connect');
  assert.match(problem.why, 'the shard counts differ');
});

test('every refusal in a handshake has a remedy, and an outdated member is told to upgrade', () => {
  const adviceFor = (reason: string): string => {
    const refusal = describeRefusal(reason);
    return assessHealth(cluster({}, { state: 'down', ...(refusal && { refusal }) })).problems[0].why;
  };
  for (const [reason, { code, text }] of Object.entries(REASONS)) {
    const isRefusal = code > REASONS.slow.code && code < REASONS.malformed.code;
    assert.match(
      adviceFor(reason).replace(text, ''),
      isRefusal ? /failed: \. [A-Z].+\. The logs/ : /start it again/,
      reason,
    );
  }
  assert.match(adviceFor('oldRelease'), /before 0\.14; upgrade every member to 0\.14 .* Upgrade the older node/);
  assert.match(adviceFor('shards'), 'the same shards setting');
});

test('an excluded node says so, and does not claim that its writes are safe', () => {
  const verdict = assessHealth(cluster({ isExcluded: true }, {}, { state: 'down' }, { state: 'down' }));
  assert.equal([verdict.level, verdict.title], ['bad', 'Excluded']);
  assert.match(verdict.text, /may lack writes that only this node holds/);
});

test('no failure is promised on the strength of a member that has not reported, is unsettled or has a slow disk', () => {
  const doubts: Partial<MemberOverview>[] = [{ isHeard: false }, { isUnsettled: true }, { log: 'slow' }];
  for (const doubt of doubts) {
    const { text, voting } = assessHealth(cluster({}, {}, doubt));
    assert.match(text, /Stopping a node could block writes, because .*node 2/);
    assert.is(voting, 3, 'a doubt raises no alert');
    const nodes = [1, 2, 3, 4, 5].map((id) => member(id, id === 2 ? doubt : {}));
    assert.match(assessHealth(cluster({ nodes })).text, /Any one node may fail\.$/);
  }
  assert.match(assessHealth(cluster({}, { isHeard: false })).text, 'every node is connected');
});

test('the headline names every fork, stopped or diverged replica and full disk, whatever else is wrong', () => {
  const faults: [Partial<MemberOverview>, string][] = [
    [{ fault: 'forked' }, 'node 1 has stopped because the histories differ'],
    [{ mismatch: 'history' }, 'node 1 reports that the histories differ'],
    [{ fault: 'diverged' }, 'node 1 has diverged'],
    [{ mismatch: 'state' }, 'node 1 reports that the states have diverged'],
    [{ fault: 'stopped' }, 'node 1 has a stopped shard'],
    [{ log: 'full' }, 'node 1 has a full disk'],
  ];
  const others: Partial<MemberOverview>[] = [{}, { state: 'down' }, { votes: false }, { log: 'slow' }];
  for (const [fault, words] of faults)
    for (const changes of [{}, { leaderless: 1 }, { leaderless: 4 }, { leaderless: 4, isStarting: true }])
      for (const other of others) {
        const { title, text, level, problems } = assessHealth(cluster(changes, fault, other));
        assert.match(title, words);
        assert.ok(level === 'warn' || level === 'bad');
        assert.ok(problems.some(({ what }) => what.startsWith('node 1')));
        if (fault.mismatch !== 'state') assert.not.match(text, /Any .* may fail/);
      }
});

test('full disks and stopped shards on a majority are not called serving', () => {
  const titleOf = (fault: Partial<MemberOverview>) => assessHealth(cluster({}, fault, fault)).title;
  assert.is(titleOf({ log: 'full' }), 'Not serving, node 1 and node 2 have full disks');
  assert.match(assessHealth(cluster({}, { log: 'full' }, { log: 'full' })).text, /"A disk is full" in recovery.md/);
  assert.is(titleOf({ fault: 'stopped' }), 'Not serving every shard, node 1 and node 2 have a stopped shard');
  assert.match(titleOf({ mismatch: 'history' }), /^Writes may be blocked, /);
});

test('a node that has diverged is named once, even if it also reports the mismatch', () => {
  const { title } = assessHealth(cluster({}, { fault: 'diverged', mismatch: 'state' }));
  assert.match(title, /node 1 has diverged$/);
});

test('a single node with a full or failed disk is not told to wait for another node', () => {
  const textOf = (log: MemberOverview['log']) => assessHealth(cluster({ nodes: [member(1, { log })] })).text;
  assert.match(textOf('full'), /^Writes are blocked until disk space is freed\./);
  assert.match(textOf('failed'), /^Writes are blocked until the disk works again/);
});

test('without a majority, the summary promises that nothing is lost only if every running voter votes', () => {
  const textOf = (first: Partial<MemberOverview>) => assessHealth(cluster({}, first, { state: 'down' })).text;
  assert.match(textOf({ state: 'starting' }), /Stale reads still work, and no acknowledged write is lost\.$/);
  assert.match(textOf({ votes: false }), /Stale reads still work\.$/);
  assert.match(textOf({ votes: false, hasLostRecords: true }), /^The log of node 1 has lost records\..*still work\.$/);
});

test('a majority is called lost only if too few voters have intact logs', () => {
  const lost = { votes: false, hasLostRecords: true };
  const down = { state: 'down' } as const;
  assert.is(assessHealth(cluster({ isStarting: true, leaderless: 4 }, lost, down, down)).title, 'Starting');
  assert.match(assessHealth(cluster({}, lost, down)).text, 'until one more node is available');
  assert.match(assessHealth(cluster({}, lost, { log: 'full' })).text, 'A disk is full');
  assert.match(assessHealth(cluster({}, lost, lost)).text, 'may be lost; follow "A majority is lost"');
  const withStandby = [member(1, lost), member(2, lost), member(3), member(4, { isNonVoting: true })];
  assert.match(assessHealth(cluster({ nodes: withStandby })).text, 'A majority is lost');
});

test('a loss of records is named while the others serve, and while it blocks a start', () => {
  const lost = { votes: false, hasLostRecords: true };
  assert.match(assessHealth(cluster({}, lost)).text, /^The log of node 1 has lost records\. It will vote again/);
  assert.is(assessHealth(cluster({ isStarting: true, leaderless: 4 }, lost, lost)).title, 'Not serving');
});

test('one shard and one node are not called shards and nodes', () => {
  const alone = { nodes: [member(1)], shards: 1, leaderless: 1 };
  assert.is(assessHealth(cluster(alone)).text, 'No shard has a leader, although the node votes.');
  assert.is(
    assessHealth(cluster({ ...alone, isStarting: true })).text,
    'The shard has no leader yet, so commands wait.',
  );
});

test.run();
