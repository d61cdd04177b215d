/** Runs a script in the node simulator as a test. */
import * as assert from 'uvu/assert';
import type { NodeOptions } from '../../../../src/config/index.ts';
import { type NodesResult, type Script, simulateNodes } from './simulate.ts';
import type { StoryOptions } from './story.ts';

const TRACE_LINES = 40;

/** Fails with the end of the trace at the first violation. Returns the results of all seeds. */
export async function expectToPass(
  seeds: Iterable<number>,
  script?: Script | StoryOptions,
  settings?: NodeOptions,
): Promise<NodesResult[]> {
  const results: NodesResult[] = [];
  await simulateNodes(seeds, (result) => results.push(result) > 0 && result.violation === '', script, settings);
  const { seed, violation, trace } = results[results.length - 1];
  assert.ok(violation === '', `${trace.slice(-TRACE_LINES).join('\n')}\nseed ${seed}, at ${violation}`);
  return results;
}
