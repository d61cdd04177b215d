/** A process with callers. It opens one replica, a node or SQLite, and runs tasks on request. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Histogram } from '../../../src/base/histogram.ts';
import { Prng } from '../../../src/base/prng.ts';
import { openCluster } from '../../../src/index.ts';
import { threadTimes, usedBetween } from '../../harness/thread-time.ts';
import { backToBack, runCallers } from '../../loads/callers.ts';
import { openEmbeddedNode } from '../../loads/embedded-node.ts';
import { serveTasks } from '../../loads/instance-process.ts';
import type { TenantsPlan } from './cases.ts';
import { Customers } from './customers.ts';
import type { Shop } from './shop.ts';
import { sqliteShop } from './sqlite-shop.ts';
import { type ShopHandle, synodShop } from './synod-shop.ts';

async function openShop(plan: TenantsPlan): Promise<Shop> {
  const { setup, layout, directory } = plan;
  if (layout === undefined) {
    mkdirSync(directory, { recursive: true });
    return sqliteShop(setup === 'memory' ? ':memory:' : join(directory, 'shop.db'));
  }
  const options = { ...layout, machine: new URL('./machine.js', import.meta.url).href };
  const handle =
    setup === 'memory'
      ? await openCluster({ ...options, replicas: 1, durability: 'memory' })
      : (await openEmbeddedNode(new URL('../../../', import.meta.url).href, plan, options)).node;
  return synodShop(handle as ShopHandle);
}

process.on('disconnect', () => process.exit());
const plan: TenantsPlan = JSON.parse(process.argv[2]);
const shop = await openShop(plan);
const customers = new Customers(shop, new Prng(plan.seed).fork(`instance ${plan.index}`));

async function timedCall(latency: Histogram): Promise<void> {
  const start = performance.now();
  await customers.call();
  latency.record(1000 * (performance.now() - start));
}

const tasks = {
  /** `busiestUs` is the CPU time of the busiest thread, or 0 if the system does not report it. */
  async round(callers: number, ms: number) {
    const [usage, times] = [process.cpuUsage(), threadTimes()];
    const result = await runCallers(timedCall, backToBack(callers), ms);
    const { own, others } = usedBetween(times, threadTimes());
    const { user, system } = process.cpuUsage(usage);
    return { ...result, cpuUs: user + system, busiestUs: Math.max(own, ...others) / 1000 };
  },
  acknowledged: () => customers.acknowledged,
  stored: () => shop.sums(),
};
export type Tasks = typeof tasks;
serveTasks(tasks);
