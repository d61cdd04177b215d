/**
 * Tests partial connectivity that has broken other systems. As long as some member reaches an accept quorum, commands
 * must be acknowledged and the leadership must stabilize.
 *
 *   cut link    B and C reach only A           quorum loss   all reach only A, which is not the leader
 *   chain       A─B─C─D─E                      bridge        {A B C} and {C D E}
 *   one way     a member can send but not receive, or the reverse
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { NO_FAULTS } from './faults.ts';
import { type SimOptions, type SimResult, Simulator } from './simulator.ts';

type Links = [number, number][];

/** Adds the reverse direction of each link. */
function bothWays(links: Links): Links {
  return links.flatMap(
    ([a, b]): Links => [
      [a, b],
      [b, a],
    ],
  );
}

const QUIET_TICKS = 300;
/**
 * The duration of a partial mesh: about ten election timeouts to find a viable leader, and as long again for steady
 * work.
 */
const MESH_TICKS = 1500;
const SEEDS = [1, 2, 3, 4];

function run(seed: number, replicas: number, mesh: SimOptions['mesh'], ticks: number): SimResult {
  const result = new Simulator({
    seed,
    ticks,
    replicas,
    clients: 3,
    swarm: false,
    faults: { ...NO_FAULTS },
    ...(mesh && { mesh }),
  }).run();
  assert.is(result.violation, '', `seed ${seed}`);
  return result;
}

/**
 * Keeps only `links` up, starting while member 0 leads. Asserts that commands are acknowledged in the second half of
 * that period, and that there are few elections.
 */
function requireProgress(replicas: number, links: Links): void {
  for (const seed of SEEDS) {
    const mesh = { fromTick: QUIET_TICKS, links };
    const half = run(seed, replicas, mesh, QUIET_TICKS + MESH_TICKS / 2);
    const whole = run(seed, replicas, mesh, QUIET_TICKS + MESH_TICKS);
    const inSecondHalf = whole.acknowledgedUnderFaults - half.acknowledgedUnderFaults;
    assert.ok(inSecondHalf > 50, `seed ${seed}: ${inSecondHalf} commands in the second half`);
    assert.ok(whole.elections <= 6, `seed ${seed}: ${whole.elections} elections`);
  }
}

const test = suite('sim partial meshes');

test('a cut between the leader and a follower that both reach the third (scenario 23)', () => {
  requireProgress(
    3,
    bothWays([
      [0, 2],
      [1, 2],
    ]),
  );
});

test('clients of a node that lost only its link to the leader are served through the third', () => {
  const links = bothWays([
    [0, 2],
    [1, 2],
  ]);
  for (const seed of SEEDS) {
    const options = { seed, replicas: 3, clients: 3, nodes: true, swarm: false, faults: { ...NO_FAULTS } };
    const before = new Simulator({ ...options, ticks: QUIET_TICKS }).run();
    const result = new Simulator({ ...options, ticks: 1200, mesh: { fromTick: QUIET_TICKS, links } }).run();
    assert.is(result.violation, '');
    assert.ok(
      result.acknowledgedLeast > (2 * before.acknowledgedUnderFaults) / 3,
      `seed ${seed}: ${result.acknowledgedLeast}`,
    );
  }
});

test('a cut between two followers', () => {
  requireProgress(
    3,
    bothWays([
      [0, 1],
      [0, 2],
    ]),
  );
});

test('quorum loss: every member reaches only one follower (scenario 24)', () => {
  requireProgress(
    5,
    bothWays([
      [3, 0],
      [3, 1],
      [3, 2],
      [3, 4],
    ]),
  );
});

test('a chain of five (scenario 26)', () => {
  requireProgress(
    5,
    bothWays([
      [0, 1],
      [1, 2],
      [2, 3],
      [3, 4],
    ]),
  );
});

test('two halves that share one member', () => {
  requireProgress(
    5,
    bothWays([
      [0, 1],
      [0, 2],
      [1, 2],
      [2, 3],
      [2, 4],
      [3, 4],
    ]),
  );
});

test('a leader that can send but not receive (scenario 21)', () => {
  requireProgress(3, [...bothWays([[1, 2]]), [0, 1], [0, 2]]);
});

test('a leader that can receive but not send (scenario 21)', () => {
  requireProgress(3, [...bothWays([[1, 2]]), [1, 0], [2, 0]]);
});

test('a follower that can receive but not send does not disrupt the others (scenario 22)', () => {
  requireProgress(3, [...bothWays([[0, 1]]), [0, 2], [1, 2]]);
});

test('a follower that can send but not receive (scenario 22)', () => {
  requireProgress(3, [...bothWays([[0, 1]]), [2, 0], [2, 1]]);
});

test('without any quorum nothing is acknowledged', () => {
  const mesh = { fromTick: QUIET_TICKS, links: [] };
  const half = run(1, 3, mesh, QUIET_TICKS + 200);
  const whole = run(1, 3, mesh, QUIET_TICKS + 600);
  assert.is(whole.acknowledgedUnderFaults, half.acknowledgedUnderFaults);
});

test.run();
