/** The load keeps lanes full, and counts what came back. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Histogram } from '../../../../src/base/histogram.ts';
import { EncodedCommands } from '../../../../src/cli/load/command-table.ts';
import {
  awaitAnswers,
  completedBy,
  drive,
  makeClients,
  pollAll,
  refusedBy,
  Turns,
} from '../../../../src/cli/load/drive.ts';
import { openCluster } from '../../../../src/index.ts';

const test = suite('cli/load/drive');

test('each client keeps its share of commands in flight, and all of them complete', async () => {
  const cluster = await openCluster({ durability: 'memory', shards: 2, replicas: 1, memoryLogBytes: 2 ** 25 });
  try {
    const tables = EncodedCommands.perShard(1024, 2, 64, 1, (key) => cluster.shardOf(key));
    const latency = new Histogram();
    const clients = makeClients(cluster, tables, 64, latency);
    await awaitAnswers(clients);
    const before = completedBy(clients);
    const done = await drive(clients, 50);
    assert.is(completedBy(clients), before + done);
    assert.ok(clients.every(({ ledger }) => ledger.unknown <= 32 && ledger.acknowledged > 0));
    while (clients.some(({ ledger }) => ledger.unknown > 0)) {
      pollAll(clients);
      await cluster.nextWake();
    }
    assert.equal([latency.count, refusedBy(clients)], [completedBy(clients), 0]);
  } finally {
    await cluster.close();
  }
});

test('an iteration ends when its time is up, or after its short sleeps find no work', () => {
  let ms = 0;
  let moved = 1;
  let passes = 0;
  const pass = (): number => {
    passes += 1;
    ms += moved;
    return moved;
  };
  const turns = new Turns(pass, 2, { now: () => ms });
  assert.equal([turns.take(), turns.take(5), turns.isStalled], [4, 5, false]);
  moved = 0;
  passes = 0;
  assert.equal([turns.take(), passes, turns.isStalled], [5, 3, true]);
  moved = 1;
  assert.equal([turns.take(), turns.isStalled], [9, false]);
});

test.run();
