/** Runs the monitors of several nodes on a table of round trips. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DistantVoters, type RoundTripsMessage } from '../../../../src/coordinator/workers/distant-voters.ts';

/** Milliseconds by pair of member indices, such as '01'. The reverse pair overrides the figure of the higher member. */
type Table = Record<string, number>;

const FAR_FIRST: Table = { '01': 150, '02': 150, '12': 10 };

function make(first: Table, members = 3, voters = Array.from({ length: members }, (_, member) => member)) {
  const network = { table: first, silent: -1, messages: 0 };
  const log: string[] = [];
  const nodeIds = Array.from({ length: members }, (_, member) => 10 * (member + 1));
  const monitors: DistantVoters[] = nodeIds.map(
    (_, self) =>
      new DistantVoters(
        { logs: 1, workers: 1, nodeIds, hosted: [self], voters },
        {
          roundTripUs: (to) => Math.round(1000 * (network.table[`${self}${to}`] ?? network.table[`${to}${self}`] ?? 0)),
          send: (to, message) => {
            network.messages += 1;
            if (self !== network.silent) monitors[to].onReport(self, message);
          },
          info: (text) => log.push(text),
        },
      ),
  );
  /** Returns the mask of the distant voters, on which all voters must agree. */
  const run = (seconds = 10, table = network.table): number => {
    network.table = table;
    for (let second = 0; second < seconds; second++) for (const monitor of monitors) monitor.turn();
    const masks = new Set(voters.filter((one) => one !== network.silent).map((one) => monitors[one].mask));
    assert.is(masks.size, 1);
    return [...masks][0];
  };
  return { network, log, monitors, run };
}

const test = suite('coordinator/workers/distant-voters');

test('a voter that is far from both others becomes distant after a few seconds, and says why once', () => {
  const { log, run } = make(FAR_FIRST);
  assert.equal([run(3), run(1), run(60)], [0, 0b001, 0b001]);
  assert.is(log.length, 1);
  assert.match(
    log[0],
    /^Node 10 is distant: it reaches a majority in 150.0 ms, and node 20 in 10.0 ms. It hands its shards/,
  );
  assert.is(make({ '01': 1, '02': 30, '12': 80 }).run(), 0b100);
});

test('it takes both a third of the time and 5 ms', () => {
  const maskAt = (far: number, near: number): number => make({ '01': far, '02': far, '12': near }).run();
  assert.equal([maskAt(60, 60), maskAt(60, 20), maskAt(60, 19.9)], [0, 0, 1]);
  assert.equal([maskAt(5, 0.1), maskAt(5.1, 0.1)], [0, 1]);
  assert.is(make({ '01': 10, '02': 150, '12': 150 }).run(), 0b100, 'one far link makes the first voter no worse');
});

test('a busy node that overestimates its own round trips is not distant', () => {
  assert.is(make({ '01': 90, '02': 90, '10': 6, '20': 6, '12': 6 }).run(), 0);
  assert.is(make({ '01': 90, '02': 90, '10': 0.2, '20': 0.2, '12': 0.2 }).run(), 0);
});

test('nodes that are close to each other exchange nothing', () => {
  const { network, run } = make({ '01': 3, '02': 3, '12': 0.1 });
  assert.equal([run(), network.messages], [0, 0]);
});

test('a voter near the threshold keeps its state, and one that has come close says so at once', () => {
  const { log, run } = make({ '01': 31, '02': 31, '12': 10 });
  const at = (ms: number, near = 10): Table => ({ '01': ms, '02': ms, '12': near });
  assert.equal([run(), run(10, at(29)), run(1, at(1, 1)), run(10, at(29))], [1, 1, 0, 0]);
  assert.match(log[1], 'Node 10 no longer counts as distant');
});

test('nobody is distant while a connected voter sends no reports', () => {
  const { network, run } = make(FAR_FIRST);
  network.silent = 2;
  assert.is(run(), 0);
  network.silent = -1;
  assert.is(run(), 1);
  network.silent = 2;
  assert.is(run(), 0);
});

test('a voter is not distant if the others need it for their quorum', () => {
  for (const table of [{ '01': 150, '02': 150 }, { '01': 150 }, { '12': 10 }] as Table[]) {
    const { run } = make(FAR_FIRST);
    assert.equal([run(), run(2, table)], [1, 0]);
  }
});

test('five voters need two links for a quorum, and standbys do not count', () => {
  const table: Table = { '01': 1, '23': 1, '24': 1, '34': 1 };
  for (const pair of ['02', '03', '04', '12', '13', '14']) table[pair] = 80;
  const five = make(table, 5);
  assert.is(five.run(), 0b00011);
  assert.match(five.log[0], 'does not step aside');
  assert.is(make(table, 5, [0, 2, 3]).run(), 0b00001);
  assert.is(make(table, 5, [0, 2]).run(), 0);
});

test('an invalid report is ignored', () => {
  const { monitors } = make(FAR_FIRST);
  for (const roundTrips of [null, 'abc', [-1], [{}]])
    monitors[1].onReport(0, { roundTrips, isDistant: true } as RoundTripsMessage);
  assert.is(monitors[1].mask, 0);
});

test.run();
