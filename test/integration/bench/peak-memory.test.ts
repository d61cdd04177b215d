/** The benchmarks measure a child's memory while their own process may hold a whole archive. */
import { execFileSync } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const test = suite('bench peak-memory');
const MODULE = new URL(
  import.meta.url.replace(/test\/integration\/bench\/peak-memory\.test/, 'bench/harness/peak-memory'),
);

test("a child's peak does not include the memory of its parent", () => {
  const held = Buffer.alloc(256 << 20, 1);
  const program = `console.log(String((await import(${JSON.stringify(MODULE.href)})).peakResidentBytes()))`;
  const peak = Number(execFileSync(process.execPath, ['--input-type=module', '--eval', program], { encoding: 'utf8' }));
  assert.ok(peak > 8 << 20 && peak < held.length, `${peak}`);
});

test.run();
