/** `synod list`, `watch` and `locks` against an endpoint with real kv machines. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../../src/store/open.ts';
import { lock } from '../../../../src/store/recipes/lock.ts';
import { schedule } from '../../../../src/store/recipes/schedule.ts';
import { serve } from '../../../support/kv-endpoint.ts';
import { runCli } from '../../../support/run-cli.ts';

const test = suite('cli/commands/keys');

test('keys, changes and locks are printed one per line, with control characters quoted', async () => {
  const { target, endpoint, url } = await serve();
  const run = async (...args: string[]) => (await runCli(args, { environment: { SYNOD_URL: url } })).stdout;
  try {
    await kv(target).put('a/1', 'one');
    await kv(target).put('a/2', 'two\nlines');
    await using held = await lock(target, 'report', { ttlMs: 600_000 });
    assert.is(await run('list', 'a/'), 'a/1\tone\na/2\t"two\\nlines"\n');
    assert.is(await run('watch', 'a/1', '--initial', '--limit', '1'), 'reset\nput\ta/1\tone\n');
    await kv(target, { keys: 'bytes' }).put(Uint8Array.of(255, 0), Uint8Array.of(7));
    assert.is(await run('list', '--keys-only'), 'a/1\na/2\n0xff00\n');
    assert.is(await run('locks'), `lock\treport\texclusive\ttoken ${held.token}\t0 waiting\n`);
    const stop = new AbortController();
    const work = async () => stop.abort(await run('locks'));
    await schedule(target, 'nightly', work, { everyMs: 86_400_000, ttlMs: 600_000, signal: stop.signal });
    assert.match(stop.signal.reason, /\nschedule\tnightly\texclusive\t/);
  } finally {
    await endpoint.close(10);
  }
});

test.run();
