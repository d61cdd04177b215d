/** Tests the behavior that the durable and the in-memory log share. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { GROUPS_MAX, LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { makeVolatileControl } from '../../../../src/platform/memory/volatile-memory.ts';
import { MemoryChunks } from '../../../../src/storage/wal/memory-chunks.ts';
import { MemoryWal } from '../../../../src/storage/wal/memory-wal.ts';
import { reserveBytesFor, type Wal, type WalDevice } from '../../../../src/storage/wal/wal.ts';
import { appendPromise, appendVote, open } from '../../../support/log-fixture.ts';
import { TestMedium } from '../../../support/test-device.ts';

const test = suite('storage/wal/wal');

const LOGS: Record<string, () => Wal> = {
  durable: () => open(new TestMedium()).log,
  volatile: () => {
    const chunks = new MemoryChunks([new SharedArrayBuffer(LOG_SEGMENT_BYTES)], makeVolatileControl(1));
    return new MemoryWal({ name: 'memory', durable: false } as WalDevice, chunks);
  },
};

for (const [kind, make] of Object.entries(LOGS)) {
  test(`S23: a ${kind} log that is full of values still accepts the hard state of the maximum number of groups`, () => {
    const log = make();
    log.reserveBytes = reserveBytesFor(GROUPS_MAX);
    const value = new Uint8Array(1 << 17);
    for (let slot = 0; log.stage(value.length) >= 0; slot++) appendVote(log, slot, value);
    for (let record = 0; record < 2 * GROUPS_MAX; record++) assert.ok(appendPromise(log, 1) > 0);
  });
}

test.run();
