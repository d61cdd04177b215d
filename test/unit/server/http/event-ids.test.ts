/** Event ids that stand for long cursors. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../../src/base/prng.ts';
import { CursorRecords, EventIds } from '../../../../src/server/http/event-ids.ts';
import { serve } from '../../../support/kv-endpoint.ts';
import { until } from '../../../support/until.ts';

const test = suite('server/http/event-ids');
const DAY_MS = 86_400_000;
let served: Awaited<ReturnType<typeof serve>>;
test.before.each(async () => {
  served = await serve();
});
test.after.each(() => served.endpoint.close(10));

/** A watch whose shards are at random revisions, which do not compress. */
function randomWatch(shards: number) {
  const prng = new Prng(1);
  const parts = Array.from({ length: shards }, (_, shard) => `${shard}:${prng.range(0, 2 ** 30)}.0`);
  const moved: string[] = [];
  return {
    get cursor(): string {
      return parts.join();
    },
    takeMoves: (): string => moved.splice(0).join(),
    move(): void {
      const shard = prng.range(0, shards);
      parts[shard] = `${shard}:${prng.range(0, 2 ** 30)}.${prng.range(0, 3)}`;
      moved.push(parts[shard]);
    },
  };
}

test('a short cursor is its own id, and nothing is stored for it', async () => {
  const watch = randomWatch(100);
  assert.is(await new EventIds(watch, new CursorRecords(served.target), 1 << 16).next(), watch.cursor);
  assert.is(served.cluster.commands, 0);
});

for (const [shards, payloadBytesMax] of [
  [16_384, 1 << 16],
  [400, 512],
])
  test(`with ${shards} shards, every id fits a header and another node finds its cursor`, async () => {
    const watch = randomWatch(shards);
    const ids = new EventIds(watch, new CursorRecords(served.target), payloadBytesMax);
    const samples: [id: string, cursor: string][] = [];
    for (let event = 0; event < 1500; event++) {
      watch.move();
      const id = await ids.next();
      assert.ok(id.length < 4096);
      if (event % 149 === 0) samples.push([id, watch.cursor]);
    }
    const other = await serve(served.cluster);
    await other.endpoint.close(10);
    const records = new CursorRecords(other.target);
    for (const [id, cursor] of samples) assert.ok((await records.cursorOf(id)) === cursor, id);
    served.cluster.advance(DAY_MS + 1);
    assert.is(await records.cursorOf(samples[0][0]), undefined);
  });

test('a node deletes its oldest records, and a stream that needed them stores its cursor again', async () => {
  const watch = randomWatch(1000);
  const records = new CursorRecords(served.target, 30_000);
  const ids = new EventIds(watch, records, 1 << 16);
  const first = await ids.next();
  for (let i = 0; i < 5; i++) await new EventIds(watch, records, 1 << 16).next();
  await until(async () => (await records.cursorOf(first)) === undefined);
  assert.is(await records.cursorOf(await ids.next()), watch.cursor);
});

test('an expired id gets 410, or a reset with initial=true', async () => {
  const headers = { 'last-event-id': '~0123456789abcdef.0.999999999999,0:1.0' };
  assert.is((await fetch(`${served.url}/watch`, { headers })).status, 410);
  const { body } = await fetch(`${served.url}/watch?initial=true`, { headers });
  assert.match(Buffer.from((await body?.getReader().read())?.value).toString(), /^id: begin\nevent: reset\n/);
});

test.run();
