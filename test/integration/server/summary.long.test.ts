/** The health summary of real nodes says only what its node knows, with a monitor and without one. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/index.ts';
import { runCli } from '../../support/run-cli.ts';
import { WatchedNodes } from '../../support/watched-nodes.ts';

const test = suite('integration/server/summary');

for (const options of [{}, { monitorListen: 'off' }])
  test(`a first start and a node that is cut off, ${options.monitorListen ? 'without' : 'with'} a monitor`, async () => {
    await using stage = await WatchedNodes.make({ isProxied: true });
    const summaryAt = async (id: number): Promise<string> =>
      (await runCli(['status', '--url', stage.node(id).clientUrl as string])).stdout.split('\n')[0];

    await Promise.all([1, 2].map((id) => stage.start(id, { bootstrap: true, ...options })));
    await stage.overview(1, ({ title }) => title === 'Waiting for node 3');
    assert.match(await summaryAt(1), /^Waiting for node 3\. .* every member has connected once\.$/);
    await (await stage.start(3, { bootstrap: true, ...options })).ready();
    await kv(stage.node(3)).put('key', 'before');
    await stage.overview(3, ({ level }) => level === 'ok');

    stage.mesh.isolate(2, 3);
    const { problems } = await stage.overview(3, ({ isCutOff }) => isCutOff === true);
    assert.match(
      await summaryAt(3),
      /^No majority in reach\. This node cannot reach node 1 and node 2.* may be serving/,
    );
    assert.equal(problems.map(({ what }) => what).sort(), ['node 1 is unreachable', 'node 2 is unreachable']);
    for (const { why } of problems) assert.not.match(why, /start/i);
    await stage.overview(1, ({ title }) => title === 'Serving without node 3');
    await kv(stage.node(1)).put('key', 'after');

    stage.mesh.heal();
    await stage.overview(3, ({ level }) => level === 'ok');
  });

test.run();
