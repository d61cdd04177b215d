/** The kv machine gives the replies, digests and images that the C++ machine of release 0.12 gave. */
import { readFileSync } from 'node:fs';
import { deserialize } from 'node:v8';
import { brotliDecompressSync } from 'node:zlib';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../../src/machine/kv/machine.ts';
import { loadNative } from '../../../src/platform/addon/binding.ts';
import { Applier } from '../../../src/replica/apply/applier.ts';
import { SessionTable } from '../../../src/replica/apply/session-table.ts';
import { type Notes, play, type Recording, STREAMS, type Step } from '../../support/kv-histories.ts';

const FIXTURE = new URL('../../../../test/fixtures/kv-histories-4250dadc.br', import.meta.url);
const { scripts, streams }: Recording = deserialize(brotliDecompressSync(readFileSync(FIXTURE)));
const engine = { createMachine: () => new KvMachine(), Applier, SessionTable };

function replay(steps: Iterable<Step>, expected: Notes, name: string): void {
  const { lines, bytes, firstVersionSteps } = play(engine, steps);
  for (const [n, line] of expected.lines.entries()) {
    // The recorded machine wrote a memory dump at kv version 1, so only the hashes of those images differ.
    const kept = (text: string): string => (firstVersionSteps.includes(n) ? text.split(', images ')[0] : text);
    assert.is(kept(lines[n]), kept(line), `step ${n} of ${name}`);
  }
  // The C++ machine rounded blocks up to whole cache lines, so it never took less memory.
  for (const [n, own] of bytes.entries())
    assert.ok(own <= expected.bytes[n], `${name}: storeBytes is ${own}, and was ${expected.bytes[n]}`);
}

const test = suite('compatibility/kv-histories');

// The addon's memory calls stay in use once they are loaded, so the order matters.
for (const native of ['off', 'auto'] as const) {
  test(`scripts of every command, well-formed and damaged (native: ${native})`, () => {
    loadNative(native);
    for (const [n, script] of scripts.entries()) replay(script.steps, script, `script ${n}`);
  });
  for (const [name, notes] of Object.entries(streams))
    test(`${name} (native: ${native})`, () => replay(STREAMS[name](), notes, name));
}

test.run();
