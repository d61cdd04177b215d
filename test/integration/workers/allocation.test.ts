/** Applying a command to the store allocates nothing. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const test = suite("integration: a worker's allocation");
const CHILD = fileURLToPath(new URL('allocation-child.js', import.meta.url));
/** Each run of gathered commands takes one view of its replies, about 2 bytes per command. A boxed number takes 16. */
const BYTES_MAX = 4;

// What V8 inlines depends on the caller, so only small functions may be relied on.
for (const inlining of [[], ['--max-inlined-bytecode-size-cumulative=0']])
  test(`no command allocates ${inlining}`, async () => {
    const args = ['--no-concurrent-recompilation', '--no-maglev', ...inlining, CHILD, `${BYTES_MAX}`];
    const { stdout } = await promisify(execFile)(process.execPath, args, {
      env: { ...process.env, SYNOD_CONTRACTS: '0' },
    });
    const loads = Object.entries<number>(JSON.parse(stdout));
    assert.is(loads.length, 12);
    assert.equal(
      loads.filter(([, bytes]) => bytes >= BYTES_MAX),
      [],
    );
  });

test.run();
