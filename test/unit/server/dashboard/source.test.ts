import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { packageRoot } from '../../../../src/platform/module-url.ts';

const test = suite('server/dashboard/source');

test("the dashboard keeps polling after a failure, and passes on the node's reason", async () => {
  const source = readFileSync(join(packageRoot(), 'dist/src/server/dashboard/source.js'), 'utf8');
  const bodies = [
    undefined,
    '<h1>502</h1>',
    '{"starting":"reading the log"}',
    '{"error":{"message":"Busy."}}',
    '{"now":{}}',
  ];
  const seen: (string | undefined)[] = [];
  await new Promise<void>((resolve) => {
    runInNewContext(`${source.replace(/^export /gm, '')}\npoll(page);`, {
      AbortSignal,
      page: { view: () => seen.push('view'), gone: (reason?: string) => seen.push(reason) },
      fetch: async () => (bodies[seen.length] ? new Response(bodies[seen.length]) : Promise.reject(new TypeError())),
      setTimeout: (next: () => void) => setImmediate(() => (seen.length < bodies.length ? next() : resolve())),
    });
  });
  assert.equal(seen, [undefined, undefined, 'It is starting: reading the log.', 'Busy.', 'view']);
});

test.run();
