/** The host imitates Jest, whose `structuredClone` returns values of another realm. */
import { spawnSync } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const test = suite('platform/realm');
const SRC = new URL('../../../src/', import.meta.url);

const HOST = `
import assert from 'node:assert';
import { createContext } from 'node:vm';
import { MessageChannel, moveMessagePortToContext, receiveMessageOnPort } from 'node:worker_threads';
const { port1, port2 } = new MessageChannel();
const foreign = moveMessagePortToContext(port2, createContext());
globalThis.structuredClone = (value) => (port1.postMessage(value), receiveMessageOnPort(foreign).message);
assert(!(structuredClone({}) instanceof Object));
`;

test('machineOptions and cloned states are accepted, but class instances are not', () => {
  const source = `${HOST}
    const { defineMachine, loadConfig } = await import('${SRC}index.js');
    const { simulate } = await import('${SRC}testing/index.js');
    const load = (machineOptions) => loadConfig({ options: { durability: 'memory', machineOptions } });
    await load({ limits: [1] });
    await assert.rejects(load({ since: new Date() }), /machineOptions/);
    const others = [new Set([1]), new Date(1), /a/, new Float64Array(1), new Uint8Array(1), new ArrayBuffer(1)];
    const run = (extra) => simulate(defineMachine({
      version: 1,
      init: ({ options }) => ({ ...structuredClone({ counts: new Map(), others }), options, extra }),
      apply: (state, key) => void state.counts.set(key, (state.counts.get(key) ?? 0) + 1),
      query() {},
      exportByKey: (state) => state.counts,
      importByKey: (state, key, count) => void state.counts.set(key, count),
    }), { seeds: 1, machineOptions: { limits: [1] }, command: () => 'key',
      invariant: ({ options }) => assert.deepStrictEqual(options, { limits: [1] }) });
    await run(undefined);
    await assert.rejects(run(new (class Account {})()), /instance of Account/);
    port1.close();`;
  const { status, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', source], { encoding: 'utf8' });
  assert.is(status, 0, stderr);
});

test.run();
