/** No public call answers a wrong argument with an error that is not Synod's. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { THIS_CHECKOUT } from './concurrent-stage.ts';
import { faultsOf, observeWrongArguments } from './wrong-arguments.ts';

const test = suite('integration: wrong arguments');

test('each wrong argument or option is harmless or gets a typed error', async () => {
  const endings = await observeWrongArguments(THIS_CHECKOUT);
  assert.equal(faultsOf(endings), []);
  for (const host of ['cluster', 'node', 'client'])
    for (const call of ['propose(_, _', 'read(_, _', 'proposeMany(_'])
      assert.is(endings.get(`${host}.${call}, 'order-1')`), 'ERR_SYNOD_CONFIG');
});

test('the comparison reports a raw error and a changed code, but not a correction', () => {
  const of = (...endings: string[]) => new Map(endings.map((ending, at) => [`${at}`, ending]));
  assert.equal(
    faultsOf(of('TypeError', 'ERR_SYNOD_KEY', 'ERR_SYNOD_KEY'), of('ERR_SYNOD_KEY', 'accepted', 'TypeError')),
    ['0: TypeError', '1: ERR_SYNOD_KEY, against accepted'],
  );
});

test.run();
