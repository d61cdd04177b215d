/** The process of one instance of the service. It opens its backend, fills its share of the keys, and runs rounds on request. */
import type { Histogram } from '../../../src/base/histogram.ts';
import { Prng } from '../../../src/base/prng.ts';
import { atRate, type CallersResult, inTurn, runCallers } from '../../loads/callers.ts';
import { zipfian } from '../../loads/zipfian.ts';
import { type InstancePlan, openBackend } from './backends.ts';
import { INSTANCES, type Load } from './cases.ts';

export interface RoundRequest {
  load: Load;
  ms: number;
}

export interface RoundResult extends CallersResult {
  cpuUs: number;
}

const FILL_CALLS = 500;

process.on('disconnect', () => process.exit());
const plan: InstancePlan = JSON.parse(process.argv[2]);
const prng = new Prng(plan.seed).fork(`instance ${plan.index}`);
const keys = Array.from({ length: plan.keys }, (_, n) => `user-${n}`);
const rankAt = zipfian(plan.keys, prng);
const backend = await openBackend(plan);
let made = 0;

async function call({ writeEvery, isSkewed }: Load, latency: Histogram): Promise<void> {
  const n = made++;
  const key = isSkewed ? keys[rankAt(n)] : prng.pick(keys);
  const start = performance.now();
  if (n % writeEvery === 0) await backend.write(key);
  else if (!(await backend.read(key))) throw new Error(`A read did not find ${key}.`);
  latency.record(1000 * (performance.now() - start));
}

async function cpuUs(): Promise<number> {
  const { user, system } = process.cpuUsage();
  return user + system + ((await backend.serverCpuUs?.()) ?? 0);
}

async function runRound({ load, ms }: RoundRequest): Promise<RoundResult> {
  const { pace } = load;
  const cpuBefore = await cpuUs();
  const drive = 'callers' in pace ? inTurn(pace.callers / INSTANCES) : atRate(pace.perSecond / INSTANCES, prng);
  const result = await runCallers((latency) => call(load, latency), drive, ms);
  return { ...result, cpuUs: (await cpuUs()) - cpuBefore };
}

for (let at = plan.index * FILL_CALLS; at < keys.length; at += INSTANCES * FILL_CALLS)
  await Promise.all(keys.slice(at, at + FILL_CALLS).map((key) => backend.write(key)));
// A failed call is an unhandled rejection, which ends the process and so fails the case.
process.on('message', async (request: RoundRequest) => process.send?.(await runRound(request)));
process.send?.('ready');
