import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WriteOrder } from '../../../src/client/write-order.ts';

const test = suite('client/write-order');
const NO_LIMIT = { deadline: Number.POSITIVE_INFINITY };

test('rejected writes are sent again in call order, before those that were made meanwhile', () => {
  const order = new WriteOrder();
  const sent: string[] = [];
  const delay = (name: string, serial?: number) =>
    order.delay(NO_LIMIT, () => sent.push(name), assert.unreachable as () => void, serial);
  const [first, second] = [order.begin(2), order.begin(2)];
  assert.equal([order.mustWait(2), order.mustWait(5)], [false, true]);
  delay('third');
  delay('second', second);
  order.end();
  assert.equal(sent, []);
  delay('first', first);
  order.end();
  assert.equal(sent, ['first', 'second', 'third']);
  assert.not.ok(order.mustWait(5));
});

test('a delayed write ends at its own signal, and is then never sent', () => {
  const order = new WriteOrder();
  const controller = new AbortController();
  const events: unknown[] = [];
  order.begin(2);
  order.delay(
    { ...NO_LIMIT, signal: controller.signal },
    () => events.push('sent'),
    (error) => events.push((error as { code: string }).code),
  );
  controller.abort();
  order.end();
  assert.equal(events, ['ERR_SYNOD_ABORTED']);
});

test.run();
