/** The entry points agree with each other, in their options and in what they export. */
import { writeFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import * as remote from '../../src/client/index.ts';
import * as synod from '../../src/index.ts';
import { serve } from '../support/kv-endpoint.ts';
import { MachineModules } from '../support/machine-modules.ts';

const test = suite('api/consistency');

const clientWith = (options: object) => remote.openClient({ url: 'http://127.0.0.1:1', ...options });

test('openClient takes timeoutMs as openCluster does', () => {
  assert.is(clientWith({ timeoutMs: 5 }).timeoutMs, 5);
  assert.is(clientWith({ timeoutMs: 0 }).timeoutMs, clientWith({ timeoutMs: Number.POSITIVE_INFINITY }).timeoutMs);
  assert.is(clientWith({ other: undefined }).timeoutMs, 10_000);
  assert.throws(
    () => clientWith({ timeout: 7 }),
    /timeout: unknown option; openClient takes .* Did you mean timeoutMs\?/,
  );
  for (const timeoutMs of [-1, '5s', Number.NaN, null])
    assert.throws(() => clientWith({ timeoutMs }), /Invalid timeoutMs: expected a number of milliseconds/);
});

test('a client accepts a timeout of Infinity, and synod/client exports what its calls throw', async () => {
  const { url, endpoint } = await serve();
  try {
    await using client = remote.openClient({ url, timeoutMs: Number.POSITIVE_INFINITY });
    const options: remote.CallOptions & remote.CommandOptions & remote.ReadOptions = { timeout: Infinity };
    const store = remote.kv(client satisfies remote.Host);
    await store.put('a', 'b', options);
    assert.is((await store.get('a', options))?.value, 'b');
    const error = await store.putMany([['', 'b']]).catch((thrown) => thrown);
    assert.instance(error, remote.BatchError);
    assert.is(remote.ERROR_CODES[error.code as remote.ErrorCode], synod.ERROR_CODES.ERR_SYNOD_KEY);
  } finally {
    await endpoint.close(10);
  }
});

test('a machine on a worker refuses with the exported helper, and a handle accepts a timeout of Infinity', async () => {
  using modules = new MachineModules();
  const machine = `${modules.root}/refusing.mjs`;
  writeFileSync(
    machine,
    `import { defineMachine, refusal } from '${new URL('../../src/index.js', import.meta.url)}';
    export default defineMachine({ state: 'store', query() {}, apply() { throw refusal('LOW', 'Too low.', [1]); } });`,
  );
  const options = { machine, durability: 'memory', replicas: 1, shards: 1 } as const;
  await using cluster = await synod.openCluster<synod.Machine<number, null, void>>(options);
  const error = await cluster.propose('a', 1, { timeout: Infinity }).catch((thrown) => thrown);
  assert.equal(
    [error.code, error.message, error.machineCode, error.machineData],
    ['ERR_SYNOD_REJECTED', 'Too low.', 'LOW', [1]],
  );
});

test.run();
