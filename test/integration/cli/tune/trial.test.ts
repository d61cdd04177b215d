/** A trial runs real commands and leaves nothing behind. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { runTrial } from '../../../../src/cli/tune/trial.ts';

const test = suite('cli/tune/trial');

test('a trial measures throughput and the size of the state, and removes its logs', async () => {
  const home = mkdtempSync(join(tmpdir(), 'synod-trial-'));
  try {
    const load = { options: { replicas: 1 }, payload: 512, keys: 1024, inFlight: 256 };
    const plan = { directory: join(home, 'trial'), warmMs: 20, measureMs: 50, measuresState: true };
    const { perSecond, p50Ms, p99Ms, bytesPerKey } = await runTrial({ shards: 2, workers: 1 }, load, plan);
    assert.ok(perSecond > 0 && p99Ms >= p50Ms);
    assert.ok(bytesPerKey !== null && bytesPerKey >= 450 && bytesPerKey < 800, String(bytesPerKey));
    assert.not.ok(existsSync(join(home, 'trial')));
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
});

test('a trial that makes few calls does not count the fixed memory of a shard as that of their keys', async () => {
  const load = { options: { replicas: 1, durability: 'memory' } as const, payload: 64, keys: 1024, inFlight: 1 };
  const directory = join(tmpdir(), `synod-trial-unused-${process.pid}`);
  const plan = { directory, warmMs: 0, measureMs: 0, measuresState: true };
  const { bytesPerKey } = await runTrial({ shards: 1, workers: 1 }, load, plan);
  assert.ok(bytesPerKey !== null && bytesPerKey >= 32 && bytesPerKey < 1000, String(bytesPerKey));
});

const PICKY = `import { defineMachine } from '${new URL('../../../../src/index.js', import.meta.url).href}';
  export default defineMachine({ init: () => ({}), apply(_, n) { if (n % 2 === 1) throw new Error('odd'); } });`;

function pickyTrial(at: (n: number) => number, signal = new AbortController().signal): ReturnType<typeof runTrial> {
  const machine = `data:text/javascript,${encodeURIComponent(PICKY)}`;
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const options = { replicas: 1, durability: 'memory', machine, logger } as const;
  const load = { options, payload: 64, keys: 1024, inFlight: 64, commands: { text: '$n', at } };
  const directory = join(tmpdir(), `synod-trial-unused-${process.pid}`);
  return runTrial({ shards: 1, workers: 1 }, load, { directory, warmMs: 0, measureMs: 20, signal });
}

test('a trial rejects if the machine refuses the first command, or if it is interrupted', async () => {
  assert.match(
    await pickyTrial((n) => n + 1).then(() => 'no error', String),
    /--command: pass a command that the machine accepts/,
  );
  assert.match(await pickyTrial((n) => 2 * n, AbortSignal.abort()).then(() => 'no error', String), 'AbortError');
});

test.run();
