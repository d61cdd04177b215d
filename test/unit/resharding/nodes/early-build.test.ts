import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { validateNodeOptions } from '../../../../src/config/index.ts';
import type { NodeCoordinator } from '../../../../src/coordinator/coordinator.ts';
import { storeLimit } from '../../../../src/resharding/build/next-generation.ts';
import { whyInPause } from '../../../../src/resharding/nodes/early-build.ts';

const test = suite('resharding/nodes/early-build');
const SETTINGS = { id: 1, members: '1@127.0.0.1:7101', directory: 'unused', shards: 3, workers: 1 };
const CONFIG = { ...validateNodeOptions({ ...SETTINGS, memoryBytesMax: 340 << 20 }), directory: 'unused' };

test('a node without memory for a second copy says that it must build in the pause', () => {
  const limitBytes = storeLimit(CONFIG, 1, { shards: 3, logs: 1 });
  const reasonAt = (share: number): string | undefined => {
    const coordinator = { peers: { status: () => ({ memory: { usedBytes: share * limitBytes } }) } };
    return whyInPause(coordinator as unknown as NodeCoordinator, CONFIG, { kind: 'kv' });
  };
  assert.is(reasonAt(0.25), undefined);
  assert.is(reasonAt(0.3), 'there is no memory for a second copy of the state');
});

test.run();
