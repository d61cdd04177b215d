/** A socket that was reset before its first use has no remote address. */
import { execFileSync } from 'node:child_process';
import { connect } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Listener } from '../../../../src/transport/connection/listener.ts';
import { until } from '../../../support/until.ts';

const test = suite('transport/connection: early reset');

test('a connection that is reset before it is accepted does not count as one from another machine', async () => {
  const refused: string[] = [];
  let lines = 0;
  const listener = new Listener(undefined, false, {
    onLine: ({ stream }) => {
      stream.destroy();
      lines += 1;
    },
    onRefused: (reason) => refused.push(reason),
  });
  const { port } = await listener.listen('127.0.0.1', 0);
  execFileSync(process.execPath, ['-e', `const s = net.connect(${port}, '127.0.0.1', () => s.resetAndDestroy())`]);
  const next = connect(port, '127.0.0.1').on('error', () => {});
  await until(() => lines > 0);
  next.destroy();
  listener.close();
  assert.equal(refused, []);
});

test.run();
