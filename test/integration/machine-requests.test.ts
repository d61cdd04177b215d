/** Remote callers of a `defineMachine` machine: ids, routing keys, error codes and batches. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../src/client/index.ts';
import type { Node, SynodError } from '../../src/index.ts';
import { openLocalNodes } from '../support/local-nodes.ts';
import { MachineModules, type UntypedMachine } from '../support/machine-modules.ts';

const test = suite('integration: machine requests');
const NODES = { shards: 2, workers: 1, spinUs: 0, durability: 'fs', client: { listen: '127.0.0.1:0' } } as const;

const MACHINES = {
  plain: `init: () => ({}), query: (state, _, { key }) => [key, state[key] ?? 0],
    apply: (state, amount, { key }) => [key, (state[key] = (state[key] ?? 0) + amount)]`,
  store: `state: 'store', query: (state, _, { key }) => [key, state.get('sum') ?? 0],
    apply(state, amount, { key }) {
      if (amount < 0) throw Object.assign(new Error('negative'), { code: 402 });
      state.put('sum', (state.get('sum') ?? 0) + amount);
      return [key, state.get('sum')];
    }`,
};

for (const [kind, fields] of Object.entries(MACHINES)) {
  test(`${kind}: an id holds across clients and nodes, and every call carries its key`, async () => {
    using modules = new MachineModules();
    const file = modules.define(fields);
    const { default: machine } = (await import(file)) as { default: UntypedMachine };
    await using local = await openLocalNodes({ ...NODES, machine: file, timeoutMs: 120_000 });
    const [first, second, third] = local.nodes as Node[];
    await using byType = openClient<UntypedMachine>({ url: first.clientUrl as string, timeout: 120_000 });
    await using byValue = openClient({ url: second.clientUrl as string, machine, timeout: 120_000 });
    const callers = [byType, byValue, third as unknown as typeof byValue];
    for (const caller of callers) assert.equal(await caller.propose('ann', 10, { id: 'p' }), ['ann', 10]);
    for (const [n, caller] of callers.entries()) {
      const entries = ['ann', 'bob'].map((key) => [key, 1] as const);
      assert.equal((await caller.proposeMany(entries)).join(), `ann,${11 + n},bob,${1 + n}`);
      assert.equal(await caller.read('ann', 0), ['ann', 11 + n]);
      const errorOf = (amount: number, options = {}): Promise<SynodError> =>
        caller.propose('ann', amount, options).catch((error) => error);
      assert.match((await errorOf(11, { id: 'p' })).message, /already used/);
      assert.is((await errorOf(11, { Id: 'q' })).code, 'ERR_SYNOD_CONFIG');
      if (kind === 'store') assert.is((await errorOf(-1)).machineCode, 402);
    }
    const session = await byType.machineSession({ key: 'cy' });
    assert.equal(await session.propose(1, 4), ['cy', 4]);
    const response = await fetch(`${first.clientUrl}/propose?key=cy`, { method: 'POST', body: '3' });
    assert.is(await response.text(), '\0["cy",7]');
  });
}

test.run();
