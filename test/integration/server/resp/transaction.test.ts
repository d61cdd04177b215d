/** WATCH, MULTI and EXEC. redis-connection.test compares many more cases with redis-server. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { closeEndpoints, exchange, pipeline, serve } from '../../../support/redis-endpoint.ts';

const test = suite('server/resp/transaction');

test.after.each(closeEndpoints);

test('EXEC runs its commands only if the watched key is unchanged', async () => {
  const { port } = await serve();
  const replies = async (between: string): Promise<string> => {
    const lines = ['SET a 1', 'WATCH a', between, 'MULTI', 'SET a 3', 'EXEC', 'GET a'];
    return (await exchange(port, pipeline(...lines))).replaceAll('\r\n', ' ');
  };
  assert.is(await replies('SET b 2'), '+OK +OK +OK +OK +QUEUED *1 +OK $1 3 +OK ');
  assert.is(await replies('SET a 2'), '+OK +OK +OK +OK +QUEUED *-1 $1 2 +OK ');
});

test.run();
