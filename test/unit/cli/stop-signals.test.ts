import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { stopListener } from '../../../src/cli/stop-signals.ts';

const test = suite('unit/cli/stop-signals');

test('a forwarded copy of a signal or a repeated SIGHUP does not force an exit, but a later signal does', () => {
  const calls: string[] = [];
  let ms = 7000;
  const listener = stopListener(
    (signal) => calls.push(signal),
    () => calls.push('force'),
    () => ms,
  );
  listener('SIGTERM');
  ms += 20;
  listener('SIGTERM');
  ms += 1000;
  listener('SIGHUP');
  assert.equal(calls, ['SIGTERM']);
  listener('SIGINT');
  assert.equal(calls, ['SIGTERM', 'force']);
});

test.run();
