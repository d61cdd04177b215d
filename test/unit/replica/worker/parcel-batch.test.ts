/** What a worker posts for the parcels of one iteration. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ParcelBatch } from '../../../../src/replica/worker/parcel-batch.ts';
import type { WorkerMessage } from '../../../../src/replica/worker/protocol.ts';

const test = suite('replica/worker/parcel-batch');

test('the parcels of all groups leave once, in one message, and other messages do not wait', () => {
  const posted: WorkerMessage[] = [];
  const batch = new ParcelBatch((message) => posted.push(message));
  const parcels = [0, 0, 2].map((source, target) => ({ source, target, commands: [], oldestMs: 1 }));
  batch.flush();
  batch.post({ kind: 'parcels', parcels: parcels.slice(0, 2) });
  batch.post({ kind: 'sure' });
  batch.post({ kind: 'parcels', parcels: parcels.slice(2) });
  assert.equal(posted.splice(0), [{ kind: 'sure' }]);
  batch.flush();
  batch.flush();
  assert.equal(posted, [{ kind: 'parcels', parcels }]);
});

test.run();
