import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PAST_SECONDS } from '../../../../src/server/monitor/history.ts';
import { Monitor, type MonitorSource, type Observation } from '../../../../src/server/monitor/monitor.ts';
import { overviewSamples } from '../../../../src/server/monitor/server.ts';

const START = 1_800_000_000_000;

const observation = (changes: Partial<Observation> = {}): Observation => ({
  nodes: [1, 2, 3].map((id) => ({
    ...{ name: `node ${id}`, address: '', url: null, state: 'up', log: 'sound', votes: true, flushMs: 1, behind: 0 },
    ...{
      unlinked: [],
      free: 1,
      kept: 0,
      restarts: 0,
      snapshotAgeMs: null,
      logBytes: 0,
      isHeard: true,
      certificateEnd: null,
    },
  })) as Observation['nodes'],
  leaders: '012',
  commands: 0,
  ...{ p50: null, p99: null, stages: null, device: 'direct', durable: true, lost: null },
  ...changes,
});

/** Creates a monitor whose source returns the observation that the test set last. */
function watching(): {
  monitor: Monitor;
  see: (at: number, changes?: Partial<Observation>) => ReturnType<Monitor['look']>;
} {
  let next = observation();
  const source: MonitorSource = { cluster: 'c', kind: 'node', self: 0, canBreak: false, observe: () => next };
  const monitor = new Monitor(source);
  return {
    monitor,
    see(at, changes) {
      next = observation(changes);
      return monitor.look(START + at);
    },
  };
}

const test = suite('server/monitor/monitor');

const calls = (rate: number) => ({ rate, readRate: 2 * rate, inFlight: 1 });

test('the rates are the sums of those that the nodes report, and name their scope', () => {
  const { see } = watching();
  const figuresOf = (count: number) => {
    const nodes = observation().nodes.map((node, at) => (at < count ? { ...node, calls: calls(10) } : node));
    const { rate, readRate, inFlight, scope } = see(1000 * count, { nodes, commands: 62_000 * count });
    return [rate, readRate, inFlight, scope];
  };
  assert.equal([0, 2, 3].map(figuresOf), [
    [0, 0, 0, ''],
    [20, 40, 2, 'node 1 and node 2'],
    [30, 60, 3, 'the cluster'],
  ]);
});

test("a log's rate follows its node, and an extra look does not change it", () => {
  const { see } = watching();
  const nodes = (logBytes: number) => observation().nodes.map((node, at) => ({ ...node, logBytes: at * logBytes }));
  see(0, { nodes: nodes(0) });
  for (const at of [1000, 1300])
    assert.equal(
      see(at, { nodes: nodes(50).slice(1) }).nodes.map(({ logRate }) => logRate),
      [50, 100],
    );
});

test('the new links and elections after resharding are a start, unless the peers stay away', () => {
  const nodes = observation().nodes.map((node, at) => (at === 0 ? node : { ...node, state: 'down' as const }));
  const resumed = () => {
    const { see } = watching();
    see(0);
    see(100_000, { isPaused: true });
    assert.is(see(101_000, { leaders: '----', nodes }).title, 'Starting');
    return see;
  };
  const see = resumed();
  assert.is(see(102_000, { leaders: '----' }).title, 'Starting');
  const { title, events } = see(103_000, { leaders: '0120' });
  assert.equal(
    [title, ...events.map(({ text }) => text)],
    ['Serving', 'node 1 started', 'the cluster now has 4 shards'],
  );
  assert.is(resumed()(111_000, { leaders: '----', nodes }).title, 'No majority in reach');
});

test('without a majority, only a durable log promises that no write is lost', () => {
  const nodes = observation()
    .nodes.map((node, index) => (index > 0 ? { ...node, state: 'down' as const } : node))
    .slice(0, 2);
  const { see } = watching();
  see(0);
  assert.match(see(500, { nodes }).text, /no acknowledged write is lost/);
  assert.match(see(1000, { nodes, device: 'memory', durable: false }).text, /Stale reads still work\.$/);
});

test('each state records when it began', () => {
  const { see } = watching();
  see(0, { nodes: observation().nodes.map((node) => ({ ...node, unlinked: [1] })) });
  const down = observation().nodes.map((node, index) =>
    index === 1 ? { ...node, state: 'down' as const } : { ...node, unlinked: [1] },
  );
  assert.is(see(1000, { nodes: down }).since, START + 1000);
  const later = see(5000, { nodes: down });
  assert.is(later.since, START + 1000);
  assert.is(later.nodes[1]?.since, START + 1000);
  assert.is(later.nodes[0]?.since, START);
  assert.equal(
    later.events.map(({ text }) => text),
    ['node 1 started', 'node 2 is down'],
  );
});

test('the history has one value for each second, up to a maximum length', () => {
  const { monitor, see } = watching();
  see(0);
  see(1000, { calls: calls(20), p99: 4 });
  see(1500, { calls: calls(20), p99: 4 });
  see(4000, { calls: calls(0) });
  assert.equal(monitor.past.rate, [null, 20, null, null, 0]);
  assert.equal(monitor.past.readRate, [null, 40, null, null, 0]);
  assert.equal(monitor.past.p99, [null, 4, null, null, null]);
  for (let second = 5; second < 2 * PAST_SECONDS; second += 1) see(second * 1000);
  assert.is(monitor.past.rate.length, PAST_SECONDS);
  assert.is(monitor.past.from, START + PAST_SECONDS * 1000);
});

test('a clock jump starts a new history instead of leaving a long gap', () => {
  const { monitor, see } = watching();
  see(0);
  see(1e12);
  assert.equal([monitor.past.from, monitor.past.rate.length], [START + 1e12, 1]);
  see(5e11);
  assert.equal([monitor.past.from, monitor.past.rate.length], [START + 5e11, 1]);
});

test('leaderless shards count as starting until each has had a leader, and as a problem afterwards', () => {
  const { see } = watching();
  assert.is(see(0, { leaders: '--0' }).title, 'Starting');
  see(1000);
  assert.is(see(2000, { leaders: '--0' }).level, 'warn');
});

test('a cluster that lacks leaders after a minute is no longer reported as starting', () => {
  const { see } = watching();
  assert.is(see(0, { leaders: '---' }).title, 'Starting');
  assert.is(see(59_000, { leaders: '---' }).title, 'Starting');
  assert.is(see(60_000, { leaders: '---' }).title, 'Not serving');
});

test('the first links and leaders of a start are neither problems nor events', () => {
  const { see } = watching();
  const nodes = observation().nodes.map((node, index) => (index === 2 ? { ...node, state: 'down' as const } : node));
  const { title, text, problems } = see(0, { nodes, isConnecting: true, leaders: '01-' });
  assert.equal([title, text, problems], ['Starting', 'This node has not reached node 3 yet.', []]);
  assert.equal(
    see(1000).events.map((event) => event.text),
    ['node 1 started'],
  );
});

test('a node that starts without a majority reports an outage after ten seconds', () => {
  const { see } = watching();
  const nodes = observation().nodes.map((node, index) => (index === 0 ? node : { ...node, state: 'down' as const }));
  const titles = [0, 9999, 10_000].map((at) => see(at, { nodes, leaders: '---' }).title);
  assert.equal(titles, ['Starting', 'Starting', 'No majority in reach']);
});

test('a removed node says so, and exports no figures about the cluster', () => {
  const nodes = observation().nodes.map((node) => ({ ...node, state: 'down' as const }));
  const overview = watching().see(0, { nodes, leaders: '---', isRemoved: true });
  assert.equal([overview.title, overview.problems], ['Removed', []]);
  assert.not(overviewSamples(overview).some(({ name }) => name.startsWith('synod_cluster')));
});

test('reports that predate the first elections count as starting, and a later lack of votes as an outage', () => {
  const nodes = observation().nodes.map((node, index) => ({ ...node, votes: index === 0 }));
  const { see } = watching();
  const titles = [see(0, { nodes }), see(500, { nodes }), see(1000), see(2000, { nodes })].map(({ title }) => title);
  assert.equal(titles, ['Starting', 'Starting', 'Serving', 'Not serving']);
  const stuck = watching();
  stuck.see(0, { nodes });
  assert.is(stuck.see(60_000, { nodes }).title, 'Not serving');
});

type Row = Observation['nodes'][number];
const ABSENT = { state: 'down', isHeard: false, url: null } as const;
const rowsWith = (change: (index: number) => Partial<Row>): Row[] =>
  observation().nodes.map((node, index) => ({ ...node, ...change(index) }));

test('a node that is cut off or removed claims nothing about the leaders, and keeps the links to the others', () => {
  const { see } = watching();
  const nodes = rowsWith((index) => ({ url: `http://${index}/` }));
  see(0, { nodes });
  assert.is(see(1000, { nodes, leaders: '--2' }).events.at(-1)?.text, 'node 1 knows no leader for 2 shards');
  const alone = { leaders: '---', nodes: rowsWith((index) => (index > 0 ? ABSENT : {})) };
  see(2000, alone);
  const apart = see(7000, alone);
  assert.equal([apart.leaders, apart.nodes[1].url], ['???', 'http://1/']);
  const { events, leaders } = see(8000);
  assert.equal([leaders, events.filter(({ text }) => text.includes('leader')).length], ['012', 1]);
  const removed = see(9000, { isRemoved: true, leaders: '---', nodes: rowsWith(() => ABSENT) });
  assert.equal([removed.leaders, removed.nodes.map(({ state }) => state)], ['???', ['unknown', 'unknown', 'unknown']]);
});

/** Node 1 has no link to the nodes at these indices. `seenBy` lists the other rows that lack those links too. */
function without(away: number[], seenBy: number[] = [], count = 3): Pick<Observation, 'nodes'> {
  const rowOf = (index: number): Partial<Row> =>
    away.includes(index) ? ABSENT : { unlinked: index === 0 || seenBy.includes(index) ? away : [] };
  const [row] = observation().nodes;
  return {
    nodes: Array.from({ length: count }, (_, index) => ({ ...row, name: `node ${index + 1}`, ...rowOf(index) })),
  };
}

const textsOf = ({ events }: ReturnType<Monitor['look']>): string[] => events.slice(1).map(({ text }) => text);

test('a node that reaches only half of the voters calls no peer down', () => {
  for (const [away, count] of [
    [[1], 2],
    [[2, 3], 4],
  ] as [number[], number][]) {
    const { see } = watching();
    see(0, { ...without([], [], count), leaders: '0' });
    see(1000, { ...without(away, [1], count), leaders: '-' });
    const now = see(6000, { ...without(away, [1], count), leaders: '-' });
    const expected = away.map((index) => `node ${index + 1} is unreachable`);
    assert.equal(
      [now.title, now.isCutOff, textsOf(now), now.problems.map(({ what }) => what)],
      ['Not serving', true, expected, expected],
    );
    assert.is(now.events[1].at, START + 1000);
    assert.match(now.text, 'check the network');
    assert.not.match(JSON.stringify(now.problems), 'start it');
  }
});

test('a node that starts while it is cut off calls no peer down', () => {
  const { level, isCutOff, nodes } = watching().see(0, { ...without([1, 2]), leaders: '---' });
  assert.equal(
    [level, isCutOff, nodes.map(({ isUnreachable }) => isUnreachable)],
    ['wait', true, [undefined, true, true]],
  );
});

test('a member is down once a majority has lost its link to it', () => {
  const { see } = watching();
  see(0);
  const [doubted, confirmed] = [see(1000, without([2])), see(2000, without([2], [1]))];
  assert.equal([doubted.problems[0].what, textsOf(doubted)], ['node 3 is unreachable', []]);
  assert.equal([confirmed.problems[0].what, textsOf(confirmed)], ['node 3 is down', ['node 3 is down']]);
});

test('a node that was paused records no event about its peers', () => {
  for (const pauseMs of [6000, 60_000]) {
    const { see } = watching();
    see(0);
    for (const [step, away] of [[1], [1, 2], [2]].entries()) see(pauseMs + 500 * step, without(away));
    assert.equal(textsOf(see(pauseMs + 2000)), []);
  }
});

test('a series of new leaders is one event, so that its cause stays in the list', () => {
  const { see } = watching();
  const leadersAfter = (moved: number): string => '1'.repeat(moved).padEnd(80, '0');
  const seeAt = (at: number, leaders: string) => see(at, { ...without([2], [1]), leaders });
  see(0, { leaders: leadersAfter(0) });
  for (let moved = 1; moved <= 70; moved++) {
    seeAt(1000 * moved, `${'1'.repeat(moved - 1)}-`.padEnd(80, '0'));
    seeAt(1000 * moved + 500, leadersAfter(moved));
  }
  for (const at of [80_000, 90_000]) seeAt(at, leadersAfter(70));
  assert.equal(textsOf(seeAt(91_000, leadersAfter(71))), [
    'node 3 is down',
    'node 1 knows no leader for 70 shards',
    '70 shards have a new leader',
    'shard 70 has a new leader',
  ]);
});

test('a removed node names itself, and says when it may be stopped', () => {
  const { see } = watching();
  see(0);
  const removed = { isRemoved: true, name: 'node 7' };
  assert.match(see(1000, removed).text, /removed node 7\. Stop it once it logs "its data is no longer needed"/);
  assert.equal(textsOf(see(2000, removed)), ['node 7 was removed']);
});

test('a new standby is joining until it has reported, or has failed to connect for ten seconds', () => {
  const withStandby = (more: Partial<Row>) => ({
    nodes: [...observation().nodes, { ...observation().nodes[0], name: 'node 4', isNonVoting: true, ...more }],
  });
  const titlesOf = (...steps: [number, Partial<Row>][]): string[] => {
    const { see } = watching();
    see(0);
    return steps.map(([at, more]) => see(at, withStandby(more)).title);
  };
  const [joining, without] = ['Serving, node 4 is joining', 'Serving without node 4'];
  assert.equal(titlesOf([1000, ABSENT], [10_000, ABSENT], [11_000, ABSENT]), [joining, joining, without]);
  assert.equal(titlesOf([1000, ABSENT], [2000, {}], [3000, ABSENT]), [joining, 'Serving', without]);
  assert.equal(titlesOf([1000, { ...ABSENT, refusal: 'another cluster' }]), [without]);
});

test('the latencies by stage end ten seconds after the last timed command', () => {
  const { see } = watching();
  const stagesAt = (at: number, stageSamples: number) => see(at, { stages: [[1, 2]], stageSamples }).stages;
  assert.equal(
    [stagesAt(0, 5), stagesAt(9000, 5), stagesAt(10_000, 5), stagesAt(11_000, 6)],
    [[[1, 2]], [[1, 2]], null, [[1, 2]]],
  );
});

test('an abandoned attempt to reshard is one event', () => {
  const { see } = watching();
  see(0);
  see(1000, { abandonedReshards: 1 });
  const texts = see(2000, { abandonedReshards: 1 }).events.map(({ text }) => text);
  assert.equal(texts, ['node 1 started', 'an attempt to reshard was abandoned']);
});

test.run();
