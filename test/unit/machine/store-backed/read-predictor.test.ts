import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { typedProtocol } from '../../../../src/api/typed-protocol.ts';
import { emptyCommand, emptyReply } from '../../../../src/machine/command-batch.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { KvSidecar } from '../../../../src/machine/hosting/sidecar.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { encodeRequest } from '../../../../src/machine/kv/protocol/request.ts';
import { KV_GET, KV_HEADER_BYTES } from '../../../../src/machine/kv/protocol/single-key.ts';

const test = suite('machine/store-backed/read-predictor');

type Request = ReturnType<typeof emptyCommand>;

/** A store-backed machine that reads the name in its command, and the keys that its kv machine prefetched and read. */
function open() {
  const kv = new KvMachine();
  const prefetched: string[] = [];
  const read: string[] = [];
  const textAt = ({ bytes }: Request, at: number, length: number) =>
    Buffer.from(bytes.subarray(at, at + length)).toString('latin1');
  const native = Object.assign(kv, {
    bindPort: () => true,
    applyPort: kv.apply,
    queryPort(...[request, reply]: Parameters<KvMachine['query']>) {
      if (request.bytes[0] === KV_GET) read.push(textAt(request, KV_HEADER_BYTES, request.words[0] >> 8));
      kv.query(request, reply);
    },
    prefetchPort(request: Request) {
      for (let at = 0; at < request.length; at += 4 + ((request.words[at >> 2] + 3) & ~3))
        prefetched.push(textAt(request, at + 4, request.words[at >> 2]));
    },
  });
  const options = { groupId: 0, replicaIndex: 0, openNative: () => native };
  const module = defineMachine({ state: 'store', apply: (state, name: string) => state.get(name), query: () => 0 });
  const machine = new KvSidecar(module.createMachine(options), options);
  machine.beginBatch({ ...emptyCommand(), allowsRequests: true });
  const run = (payloads: Uint8Array[]) => {
    prefetched.length = read.length = 0;
    const bytes = new Uint8Array(256 * payloads.length);
    const words = new Int32Array(bytes.buffer);
    for (const [i, payload] of payloads.entries()) bytes.set(payload, 256 * i);
    machine.prefetch(
      words,
      Int32Array.from(payloads.keys(), (i) => 64 * i),
      payloads.length,
    );
    for (const [i, { length }] of payloads.entries())
      machine.apply({ ...emptyCommand(), bytes, words, offset: 256 * i, length }, emptyReply(new Uint8Array(256)));
    return { prefetched: [...prefetched].sort(), read: [...read].sort() };
  };
  return run;
}

const extended = typedProtocol({ state: 'store' }).encodeCommand;
const basic = typedProtocol({ state: 'store' }, false, false).encodeCommand;
const withId = (id: number, command: Uint8Array) =>
  encodeRequest(new Uint8Array(16).fill(id), new Uint8Array(8), 1000, command).slice();

test('a batch prefetches its id records and the name that commands usually read first', () => {
  const run = open();
  run([withId(1, extended('a', 'total')), extended('b', 'total'), extended('c', 'other'), extended('d', 'total')]);
  const { prefetched, read } = run([withId(2, extended('é', 'total')), basic('bc', 'total'), extended('def', 'total')]);
  assert.is(read.length, 4);
  assert.equal(prefetched, read);
});

test('no name is prefetched while commands read different ones', () => {
  const run = open();
  run(['a', 'b', 'c', 'd', 'e'].map((name) => extended('key', name)));
  assert.equal(run([extended('key', 'f')]).prefetched, []);
});

test.run();
