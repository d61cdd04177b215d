import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Verdict } from '../../../../src/api/status/overview.ts';
import { withMemory } from '../../../../src/server/monitor/memory-health.ts';

const OK: Verdict = { level: 'ok', title: 'Serving', text: '', voting: 3, needed: 2, problems: [] };
const memory = (usedBytes: number, limitBytes = 100) => ({
  keys: 1,
  usedBytes,
  limitBytes,
  isFull: usedBytes === limitBytes,
  shards: [],
});

const test = suite('server/monitor/memory-health');

test('the summary warns from 80 % of the limit, and never hides a worse problem', () => {
  assert.equal(
    [undefined, memory(79), memory(500, 0), memory(80), memory(100)].map((one) => withMemory(OK, one, 0).title),
    [
      'Serving',
      'Serving',
      'Serving',
      'Serving, the state is near its memory limit',
      'Serving, the state is at its memory limit',
    ],
  );
  const { level, title, problems } = withMemory({ ...OK, level: 'bad', title: 'Not serving' }, memory(100), 0);
  assert.equal([level, title, problems.length], ['bad', 'Not serving', 1]);
});

test.run();
