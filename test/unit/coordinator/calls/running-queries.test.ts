/** A query that a worker is running reaches no other worker. The client acts inside the query, as its thread would. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { persistent } from '../../../../src/api/calls.ts';
import { type ObservedReadOptions, ON_RUNNING } from '../../../../src/api/running-query.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { Proposals } from '../../../../src/coordinator/calls/proposals.ts';
import { LaneReader } from '../../../../src/rings/lane-reader.ts';
import { sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { FakeGroup } from './fake-group.ts';
import { bytes, jobEnd, turn } from './proposals-fixture.ts';

const test = suite('coordinator/calls/running-queries');
const [CHEAP, BAD] = [1, 2];

let now = 0;
test.before.each(() => {
  now = 0;
  performance.now = () => now;
});
test.after.each(() => {
  Reflect.deleteProperty(performance, 'now');
});

class Scene {
  readonly group = new FakeGroup();
  readonly lane = this.group.lane('reads');
  readonly proposals = new Proposals(this.lane, 1000, 100);
  /** The current run of each replica's worker. */
  readonly workers = [1, 1, 1];
  /** Each query that has started, as "replica:last byte". */
  readonly runs: string[] = [];
  readonly outcomes: string[] = [];
  duringBad: (() => void) | undefined;

  constructor() {
    this.lane.workerRunOf = (replica) => this.workers[replica];
    for (const [replica, { machine, applier }] of this.group.replicas.entries()) {
      Object.assign(applier.queries, { hasUserCode: true });
      machine.query = (query, reply) => {
        const kind = query.bytes[query.offset + query.length - 1];
        this.runs.push(`${replica}:${kind}`);
        const during = kind === BAD ? this.duringBad : undefined;
        if (during !== undefined) this.duringBad = undefined;
        during?.();
        reply.bytes[reply.offset] = replica;
        reply.length = 1;
      };
    }
    this.moveTo(0);
  }

  moveTo(replica: number): void {
    this.group.elect(replica);
    this.lane.route(replica, this.group.serial);
  }

  read(query: number | Uint8Array, options?: ObservedReadOptions): void {
    const at = this.outcomes.push('pending') - 1;
    this.proposals.propose(typeof query === 'number' ? bytes(query) : query, options).then(
      ([replica]) => (this.outcomes[at] = `from ${replica}`),
      ({ code, retryable }: SynodError) => (this.outcomes[at] = `${code}${retryable ? '' : ', final'}`),
    );
  }

  pass(ms: number): void {
    for (const end = now + ms; now < end; now += 20) this.proposals.poll();
  }

  async serve(duringBad?: () => void): Promise<void> {
    this.duringBad = duringBad;
    await jobEnd();
    for (let round = 0; round < 2; round++) {
      this.group.work();
      this.proposals.poll();
    }
    await turn();
  }
}

for (const route of [[1], [1, 0], [1, 0, 2]])
  test(`a slow query is answered by its replica while the lane moves to ${route.join(', then ')}`, async () => {
    const scene = new Scene();
    for (const query of [CHEAP, BAD, CHEAP]) scene.read(query);
    await scene.serve(() => {
      for (const replica of route) scene.moveTo(replica);
      scene.pass(100);
    });
    const last = route.at(-1);
    assert.equal(scene.outcomes, [`from ${last}`, 'from 0', `from ${last}`]);
    assert.equal(scene.runs, ['0:1', '0:2', `${last}:1`, `${last}:1`]);
    assert.is(scene.proposals.pending, 0);
  });

test('the other reads do not wait for a query that hangs at the previous replica, and it times out', async () => {
  const scene = new Scene();
  for (const query of [BAD, CHEAP]) scene.read(query);
  const pending: number[] = [];
  await scene.serve(() => {
    scene.moveTo(1);
    scene.group.work();
    for (const ms of [20, 1100]) {
      scene.pass(ms);
      pending.push(scene.proposals.pending);
    }
  });
  assert.equal(
    [scene.outcomes, pending, scene.runs],
    [
      ['ERR_SYNOD_TIMEOUT', 'from 1'],
      [1, 0],
      ['0:2', '1:1'],
    ],
  );
});

for (const [when, isLate] of [
  ['before', false],
  ['after', true],
] as const)
  test(`a query whose worker ends ${when} the lane has moved is not repeated, and its caller is told first`, async () => {
    const scene = new Scene();
    let notices = 0;
    scene.read(CHEAP);
    scene.read(BAD, { [ON_RUNNING]: () => notices++ });
    await scene.serve(() => {
      if (!isLate) scene.workers[0] = 0;
      if (!isLate) scene.lane.unroute();
      scene.moveTo(1);
      scene.proposals.poll();
      scene.workers[0] = 2;
      scene.proposals.poll();
    });
    assert.equal([scene.outcomes, notices], [['from 1', 'ERR_SYNOD_MACHINE_FAILED, final'], 1]);
    assert.equal(scene.runs, ['0:1', '0:2', '1:1']);
  });

test('a query that was marked, but had not begun when the lane moved, is answered by the next replica', async () => {
  const scene = new Scene();
  const { isRouteUnchanged } = LaneReader.prototype;
  let moves = 0;
  LaneReader.prototype.isRouteUnchanged = function () {
    if (scene.lane.runningQuery === 2 && moves++ === 0) scene.moveTo(1);
    return isRouteUnchanged.call(this);
  };
  try {
    for (const query of [bytes(CHEAP), bytes(7, 7, 3), bytes(4)]) scene.read(query);
    await scene.serve();
    await scene.serve();
  } finally {
    LaneReader.prototype.isRouteUnchanged = isRouteUnchanged;
  }
  assert.equal(scene.outcomes, ['from 1', 'from 1', 'from 1']);
  assert.equal([scene.runs, scene.proposals.pending], [['0:1', '1:1', '1:4', '1:3'], 0]);
});

test('a read of the store is repeated at the next replica', async () => {
  const scene = new Scene();
  scene.read(Uint8Array.of(...sidecarPrefix(), BAD));
  await scene.serve(() => {
    scene.workers[0] = 0;
    scene.moveTo(1);
  });
  assert.equal(scene.outcomes, ['from 1']);
});

test('the next replica skips an aborted query, even behind one that is awaited', async () => {
  const scene = new Scene();
  const controller = new AbortController();
  scene.read(CHEAP);
  scene.read(BAD, { signal: controller.signal });
  await jobEnd();
  controller.abort();
  scene.moveTo(1);
  await scene.serve();
  assert.equal([scene.outcomes, scene.runs], [['from 1', 'ERR_SYNOD_ABORTED'], ['1:1']]);
});

for (const moves of [false, true])
  test(`a subscription's read outlasts its timeout while it runs${moves ? ' at the previous replica' : ''}`, async () => {
    const scene = new Scene();
    scene.read(BAD, persistent({ signal: new AbortController().signal }));
    await scene.serve(() => {
      if (moves) scene.moveTo(1);
      scene.pass(5000);
    });
    assert.equal([scene.outcomes, scene.runs], [['from 0'], ['0:2']]);
  });

test('only the running query gets notices: once it is slow, or at its deadline', async () => {
  const noticesOf = async (ms: number, timeout: number): Promise<number[]> => {
    const [scene, notices] = [new Scene(), [0, 0]];
    scene.read(BAD, { timeout, [ON_RUNNING]: () => notices[0]++ });
    scene.read(CHEAP, { timeout, [ON_RUNNING]: () => notices[1]++ });
    await scene.serve(() => scene.pass(ms));
    assert.equal(scene.outcomes, ['from 0', timeout < ms ? 'ERR_SYNOD_TIMEOUT' : 'from 0']);
    return notices;
  };
  assert.equal(await noticesOf(80, 1000), [0, 0]);
  assert.equal(await noticesOf(360, 1000), [3, 0]);
  assert.equal(await noticesOf(80, 30), [1, 0]);
});

test('a query that has been answered is not taken for running', async () => {
  const scene = new Scene();
  scene.read(BAD);
  await jobEnd();
  scene.group.work();
  assert.is(scene.lane.runningQuery, 0);
});

test.run();
