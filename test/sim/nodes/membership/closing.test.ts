/** Calls that wait for something other than a reply end when their node closes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Node } from '../../../../src/handles/node.ts';
import { expectToPass } from '../harness/expect.ts';

const test = suite('sim closing');
const codeOf = (call: Promise<unknown>): Promise<string> => call.then(String, ({ code }) => code);

test('ready() without a leader and a later change of members reject with ERR_SYNOD_CLOSED', async () => {
  await expectToPass(
    [1],
    async (operator) => {
      const [host] = await operator.bootstrap([1, 2]);
      await operator.stop(operator.members);
      host.hasClient = false;
      host.start();
      await operator.until('the node opens', () => host.node !== undefined);
      const node = host.node as Node;
      const codes = await host.execute(async () => {
        const ready = codeOf(node.ready());
        await node.close();
        return [await ready, await codeOf(node.changeMembers(node.status().members))];
      });
      assert.equal(codes, ['ERR_SYNOD_CLOSED', 'ERR_SYNOD_CLOSED']);
    },
    { shards: 1 },
  );
});

test.run();
