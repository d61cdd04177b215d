/** The choice of the kind that receives the `--command` of a measurement. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { acceptedKeys, type KeyAt } from '../../../../src/cli/load/user-commands.ts';
import { UNKNOWN_TYPE } from '../../../../src/machine/definition/typed-replies.ts';

const MACHINE = new URL('../../../sim/nodes/machines/indexed-machine.js?version=1', import.meta.url).href;
const test = suite('cli/load/user-commands');

test('if every kind refuses the command, the error is that of the kind with its handler', async () => {
  for (const owner of ['order:', 'customer:']) {
    const refuse = (keyAt: KeyAt) => Promise.reject(new Error(keyAt('', 0) === owner ? 'No price' : UNKNOWN_TYPE));
    assert.is(await acceptedKeys(MACHINE, refuse).catch(({ message }) => message), 'No price');
  }
});

test.run();
