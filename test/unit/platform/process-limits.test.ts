import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { parseSoftLimit } from '../../../src/platform/process-limits.ts';

const test = suite('platform/process-limits');

test('parses the current limit of a resource, and gives Infinity for an unlimited or missing one', () => {
  const limits = 'Max open files  1024  4096  files\nMax locked memory  unlimited  8  bytes\n';
  const resources = ['open files', 'locked memory', 'address space'] as const;
  assert.equal(
    resources.map((resource) => parseSoftLimit(limits, resource)),
    [1024, Infinity, Infinity],
  );
});

test.run();
