/** The dashboard's figures, `synod top` and the metrics agree with a known load, whichever node it enters through. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { DashboardView, Overview } from '../../../src/api/status/overview.ts';
import { openClient } from '../../../src/client/index.ts';
import { kv } from '../../../src/index.ts';
import { runCli } from '../../support/run-cli.ts';
import { until } from '../../support/until.ts';
import { WatchedNodes } from '../../support/watched-nodes.ts';

/** The delay of the links keeps the load steady, and keeps a remote call at the nodes for most of its time. */
const DELAY_MS = 15;
const SPAN_MS = 2000;

const isNear = (value: number, expected: number): boolean => Math.abs(value - expected) <= expected / 10;

/** Runs `check` while `callers` repeat `call`. It can ask for their own count of the recent calls per second. */
async function under(
  callers: number,
  call: (key: string) => Promise<unknown>,
  check: (rate: () => number) => Promise<void>,
): Promise<void> {
  const ends: number[] = [];
  let isRunning = true;
  const load = Array.from({ length: callers }, async (_, caller) => {
    for (; isRunning; ends.push(performance.now())) await call(`key-${caller}`);
  });
  const rate = (): number => {
    const from = performance.now() - SPAN_MS;
    return (1000 * ends.filter((at) => at > from).length) / SPAN_MS;
  };
  try {
    await check(rate);
  } finally {
    isRunning = false;
    await Promise.all(load);
  }
}

const test = suite('integration/server/figures');

let stage: WatchedNodes;
test.before(async () => {
  stage = await WatchedNodes.make({ isProxied: true });
  await stage.startAll();
  stage.mesh.set({ delayMs: DELAY_MS });
});
test.after(() => stage[Symbol.asyncDispose]());

const pageOf = async (id: number): Promise<DashboardView> =>
  (await fetch(`${stage.url(id)}/view`)).json() as Promise<DashboardView>;

async function topOf(id: number): Promise<Overview> {
  return JSON.parse((await runCli(['top', '--json', '--url', stage.node(id).clientUrl as string])).stdout);
}

async function metric(name: string): Promise<number> {
  const texts = await Promise.all([1, 2, 3].map(async (id) => (await fetch(`${stage.url(id)}/metrics`)).text()));
  return texts.reduce((sum, text) => sum + Number(text.match(new RegExp(`^${name} (\\S+)$`, 'm'))?.[1]), 0);
}

for (const way of ['embedded', 'remote'])
  for (const callers of [1, 32, 256])
    test(`${way}, ${callers} in flight: the figures at another node match the writes and the reads`, async () => {
      await using client = openClient({ url: stage.node(2).clientUrl as string });
      const store = kv(way === 'remote' ? client : stage.node(2));
      for (const [field, other, counter, call] of [
        ['rate', 'readRate', 'synod_calls_writes_total', (key: string) => store.put(key, 'value')],
        ['readRate', 'rate', 'synod_calls_reads_total', (key: string) => store.get(key)],
      ] as const) {
        const before = await metric(counter);
        let made = 0;
        const counted = (key: string): Promise<unknown> => {
          made += 1;
          return call(key);
        };
        await under(callers, counted, async (rate) => {
          const agrees = (now: Overview): boolean =>
            now.scope === 'the cluster' && now[other] === 0 && now[field] > 0 && isNear(now[field], rate());
          await until(async () => agrees((await pageOf(1)).now));
          await until(async () => isNear((await pageOf(1)).now.inFlight, callers));
          await until(async () => isNear(await metric('synod_calls_in_flight'), callers));
          await until(async () => agrees(await topOf(3)));
        });
        assert.is(await metric(counter), before + made);
      }
    });

test('the replay after a restart is no traffic, and the start is an event', async () => {
  await stage.node(1).close();
  await stage.overview(2, ({ rate, readRate }) => rate + readRate === 0);
  await (await stage.start(1)).ready();
  await stage.overview(1, ({ scope, acknowledged }) => scope === 'the cluster' && acknowledged > 0);
  const { now, past } = await pageOf(1);
  assert.equal([...new Set(past.rate.filter((rate) => rate !== null))], [0]);
  assert.is(now.events[0].text, 'node 1 started');
});

test.run();
