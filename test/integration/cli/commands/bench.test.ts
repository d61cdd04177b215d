/** `synod bench` counts what was answered, and what was not. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { kv } from '../../../../src/store/open.ts';
import { serve } from '../../../support/kv-endpoint.ts';
import { type CliResult, runCli } from '../../../support/run-cli.ts';

const test = suite('cli/commands/bench');

let served: Awaited<ReturnType<typeof serve>>;
test.before.each(async () => {
  served = await serve();
});
test.after.each(() => served.endpoint.close());

const run = (...args: string[]): Promise<CliResult> =>
  runCli(['bench', '--seconds', '0.1', '--url', served.url, ...args]);

test('puts and gets are sent, answered and counted', async () => {
  const { code, stdout, stderr } = await run('--json', '--in-flight', '4', '--keys', '1', '--value', '100');
  assert.is(code, 0);
  assert.is(stderr, '', 'kept connections gather no listeners');
  const report = JSON.parse(stdout);
  const entry = await kv(served.target).get('synod-bench-0');
  assert.equal([report.transport, entry?.value.length], ['resp', 100]);
  assert.ok(report.operations > 0 && report.operationsPerSecond > 0 && report.latencyUs.p50 > 0);
  assert.equal(report.errors, {});
  const reads = JSON.parse((await run('--json', '--keys', '1', '--reads', '100')).stdout);
  assert.ok(reads.operations > 0);
  assert.equal(await kv(served.target).get('synod-bench-0'), entry);
});

test('failed calls are counted by error code, and a run without any success exits with 1', async () => {
  let calls = 0;
  served.target.read = () => Promise.reject(new SynodError('ERR_SYNOD_MACHINE_FAILED', `Call ${++calls} failed.`));
  const { code, stdout } = await run('--json', '--in-flight', '1', '--reads', '100');
  assert.is(code, 1);
  assert.is(JSON.parse(stdout).errors.ERR_SYNOD_MACHINE_FAILED, calls);
});

test('the benchmark does not start if the node is unreachable or not ready', async () => {
  Object.assign(served.target, { status: () => ({ shards: [{ shard: 0, leader: -1 }] }) });
  assert.is((await run()).code, 3);
  assert.is((await runCli(['bench', '--url', 'http://127.0.0.1:1'])).code, 3);
  assert.is(served.cluster.commands, 0);
  assert.match((await run('--help')).stdout, /--in-flight/);
});

test.run();
