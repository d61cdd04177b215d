/** Events reach whoever subscribed, and cost nobody else anything. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { publishLifecycle } from '../../../../src/coordinator/calls/lifecycle-events.ts';

const test = suite('coordinator/calls/lifecycle-events');

test('an event is published with its fields, or with its text as the message', () => {
  const heard: unknown[] = [];
  const listen = (message: unknown): void => void heard.push(message);
  publishLifecycle('down', { worker: 1 });
  subscribe('synod:lifecycle', listen);
  publishLifecycle('down', { worker: 2 });
  publishLifecycle('warning', 'low');
  unsubscribe('synod:lifecycle', listen);
  assert.equal(heard, [
    { event: 'down', worker: 2 },
    { event: 'warning', message: 'low' },
  ]);
});

test.run();
