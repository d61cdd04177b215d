/** Every rejection is counted, and repeated ones are logged only occasionally. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { AccessRejections } from '../../../src/server/rejections.ts';

const test = suite('server/rejections');

test('repeated rejections are all counted but logged once', () => {
  const said: string[] = [];
  const refusals = new AccessRejections((text) => said.push(text));
  for (let time = 0; time < 3; time++) refusals.add('token', '10.0.0.5', 'POST /propose', 'unknown');
  refusals.add('role', undefined, 'POST /transfer', 'a lesser role');
  assert.equal(
    refusals.samples().map(({ labels, value }) => [labels['reason'], value]),
    [
      ['nobody', 0],
      ['token', 3],
      ['certificate', 0],
      ['role', 1],
      ['host', 0],
      ['handshake', 0],
    ],
  );
  assert.equal(said, [
    'client endpoint: rejected POST /propose from 10.0.0.5: unknown',
    'client endpoint: rejected POST /transfer from a disconnected client: a lesser role',
  ]);
});

test.run();
