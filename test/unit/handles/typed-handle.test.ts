/** A handle that speaks in values, over one that speaks in bytes. */
import { EventEmitter } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json, text } from '../../../src/api/codecs/codecs.ts';
import { typedHandle } from '../../../src/handles/typed-handle.ts';
import { extensionBytes, TYPED_OK, TYPED_REFUSED } from '../../../src/wire/typed-protocol.ts';
import { codeOf } from '../../support/code-of.ts';

class Handle extends EventEmitter {
  readonly routing = { shards: 1, byTag: true };
  #isOpen = true;
  async propose(key: string, command: Uint8Array): Promise<Uint8Array> {
    if (key === 'refused') return Uint8Array.of(TYPED_REFUSED, ...text.encode('no'));
    return Uint8Array.of(
      TYPED_OK,
      ...json.encode([key, json.decode(command.subarray(extensionBytes(command, 0, command.length, false)))]),
    );
  }
  tryPropose(key: string, command: Uint8Array): Promise<Uint8Array> | undefined {
    return key === 'full' ? undefined : this.propose(key, command);
  }
  read(key: string, query: Uint8Array): Promise<Uint8Array> {
    return this.propose(key, query);
  }
  get isOpen(): boolean {
    return this.#isOpen;
  }
  close(): void {
    this.#isOpen = false;
  }
}

const test = suite('handles/typed-handle');

test('typed calls take and return values, and other members pass through to the handle', async () => {
  const handle = new Handle();
  const typed = typedHandle(handle, { init() {}, apply() {}, query() {} });
  assert.equal(await typed.propose('a', { x: 1 } as never), ['a', { x: 1 }]);
  assert.equal(await typed.tryPropose('a', 5 as never), ['a', 5]);
  assert.is(typed.tryPropose('full', 5 as never), undefined);
  assert.equal(await typed.read('a', null as never), ['a', null]);
  assert.is(await codeOf(typed.propose('refused', 5 as never)), 'ERR_SYNOD_VALUE');
  typed.close();
  assert.is(handle.isOpen, false);
  assert.is(typed.isOpen, false);
  assert.instance(typed, Handle);
  assert.is((typed as unknown as { inBytes: Handle }).inBytes, handle);
});

test('`on` and its relatives return the typed handle, and listeners get it as `this`', () => {
  const handle = new Handle();
  const typed = typedHandle(handle, { init() {}, apply() {}, query() {} });
  const seen: boolean[] = [];
  function listener(this: unknown): void {
    seen.push(this === typed);
  }
  for (const name of ['on', 'once', 'addListener', 'prependListener', 'prependOnceListener'] as const)
    assert.is(typed[name]('warning', listener), typed, name);
  assert.is(handle.listenerCount('warning'), 5);
  handle.emit('warning');
  assert.equal(seen, new Array(5).fill(true));
  for (const name of ['off', 'removeListener'] as const) assert.is(typed[name]('warning', listener), typed, name);
  assert.is(handle.listenerCount('warning'), 1);
  assert.is(typed.setMaxListeners(3).removeAllListeners(), typed);
  assert.equal([handle.getMaxListeners(), handle.eventNames()], [3, []]);
});

test('every call rejects a value that cannot be encoded, instead of throwing', async () => {
  const typed = typedHandle(new Handle(), { init() {}, apply() {}, query() {} });
  for (const call of ['propose', 'tryPropose', 'read'] as const)
    assert.is(await codeOf(typed[call]('a', 5n as never) as Promise<unknown>), 'ERR_SYNOD_VALUE');
});

test('a machine without a typed definition keeps its plain handle', () => {
  const handle = new Handle();
  assert.is(typedHandle(handle, undefined), handle);
});

test.run();
