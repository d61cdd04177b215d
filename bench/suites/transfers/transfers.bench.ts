/**
 * Transfers with `proposeAtomic` on three durable nodes, beside a ledger under one routing key, messages, and a script on
 * one durable Redis without replicas. Only the messages use several shards.
 *
 *   open and warm up ─▶ alternating rounds ─▶ the same in reverse order ─▶ check the sum of all accounts ─▶ medians
 */
import { randomUUID } from 'node:crypto';
import { Prng } from '../../../src/base/prng.ts';
import { until } from '../../../test/support/until.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import { type Contender, figuresBeside, type Round, runRounds } from '../../harness/rounds.ts';
import type { Figures } from '../../harness/row.ts';
import { zipfian } from '../../loads/zipfian.ts';
import { missingRedis, startRedis } from '../../peers/redis.ts';
import { type Closers, closing, versionsOf } from '../calls/setup.ts';
import { calls, openNodes } from '../headline/synod-loads.ts';
import { type Bank, FUNDS, machineFor, redisBank, synodBank } from './banks.ts';
import { nestedCallCases } from './nested-calls.bench.ts';

const ACCOUNTS = 10_000;
const CALLERS = 768;
const AMOUNT = 5;
/** The warm-up of each bank, as a multiple of `--seconds`. V8 compiles in three processes. */
const WARM_UP_TIMES = 2;
const READS_AT_ONCE = 1000;

export function transfersCases(): BenchCase[] {
  const transfers = ['uniform', 'skewed'].map(
    (name): BenchCase => ({
      suite: 'transfers',
      name,
      times: 4 * (WARM_UP_TIMES + 3),
      run: (context) => closing((stack) => measure(name === 'skewed', context, stack)),
    }),
  );
  return [...transfers, ...nestedCallCases()];
}

/** Returns the banks by the prefix of their figures. */
async function openBanks(context: Context, stack: Closers): Promise<Map<string, Bank>> {
  const [version] = await versionsOf(context.settings);
  const banks = new Map<string, Bank>();
  for (const design of ['atomic', 'oneKey', 'messages'] as const) {
    const settings = { ...context.settings, ...(design !== 'messages' && { shards: 1, workers: 1 }) };
    const node = await openNodes(machineFor(design, version.dist), version, { ...context, settings }, stack);
    banks.set(design, synodBank(design, node));
  }
  if (missingRedis() !== undefined) return banks;
  const server = await startRedis(context.scratch());
  stack.push(server.stop);
  return banks.set('redis', await redisBank(Number(server.port), stack));
}

function roundOf({ pay, settle }: Bank, accountAt: (n: number) => string, callers: number): Round {
  const round = calls((n) => pay(accountAt(2 * n), accountAt(2 * n + 1), AMOUNT, randomUUID()), callers);
  return async (ms) => {
    const start = performance.now();
    const reading = await round(ms);
    if (reading.rejectedShare !== 0) throw new Error('A transfer was refused.');
    if (settle === undefined) return reading;
    // A transfer counts once it has arrived. The latency of its first half would say little.
    const sentMs = performance.now() - start;
    await settle();
    return { perSecond: (reading.perSecond * sentMs) / (performance.now() - start) };
  };
}

async function checkSum(name: string, { balance }: Bank, accounts: readonly string[]): Promise<void> {
  let surplus = 0;
  const isExact = async (): Promise<boolean> => {
    surplus = 0;
    for (let at = 0; at < accounts.length; at += READS_AT_ONCE)
      for (const one of await Promise.all(accounts.slice(at, at + READS_AT_ONCE).map(balance))) surplus += one - FUNDS;
    return surplus === 0;
  };
  // The count of pending messages is up to a tick old, so a few may still be on their way.
  await until(isExact).catch((cause) => {
    throw new Error(`The sum of the accounts of '${name}' has changed by ${surplus}.`, { cause });
  });
}

async function measure(isSkewed: boolean, context: Context, stack: Closers): Promise<Figures> {
  const { settings } = context;
  const keys = settings.given.includes('keys') ? settings.keys : ACCOUNTS;
  const inFlight = settings.given.includes('inFlight') ? settings.inFlight : CALLERS;
  const accounts = Array.from({ length: keys }, (_, n) => `account-${n}`);
  const prng = new Prng(settings.seed);
  const rankAt = isSkewed ? zipfian(keys, prng) : (): number => prng.range(0, keys);
  const banks = await openBanks(context, stack);
  const sides: Record<string, Contender> = {};
  for (const [name, bank] of banks) {
    const round = roundOf(bank, (n) => accounts[rankAt(n)], inFlight);
    if (!settings.smoke) await round(1000 * settings.seconds * WARM_UP_TIMES);
    sides[name] = { round, readings: [] };
  }
  const turns = Object.values(sides);
  await runRounds(turns, settings);
  const earlier = turns.map(({ readings }) => readings.splice(0));
  await runRounds(turns.toReversed(), settings);
  for (const [at, { readings }] of turns.entries()) readings.unshift(...earlier[at]);
  for (const [name, bank] of banks) {
    const { failure } = sides[name];
    if (failure === undefined) await checkSum(name, bank, accounts);
    else if (name !== 'redis') throw new Error(`${name}: ${failure}`);
  }
  const { atomic, ...others } = sides;
  return {
    ...{ operation: 'transfers', replicas: 3, shards: 1, workers: 1, keys, inFlight, durability: settings.durability },
    ...figuresBeside(atomic, others),
    messagesShards: settings.shards,
    ...(!banks.has('redis') && { redisMissing: missingRedis() }),
  };
}
