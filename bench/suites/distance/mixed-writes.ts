/** A remote client's mixes of two kinds of write, in alternating rounds with each kind alone. */
import { randomUUID } from 'node:crypto';
import { openClient } from '../../../src/client/client.ts';
import { kv } from '../../../src/store/open.ts';
import { middle } from '../../harness/compare.ts';
import type { Context } from '../../harness/harness.ts';
import { type Contender, ratiosOf, runRounds, valuesOf } from '../../harness/rounds.ts';
import type { Figures } from '../../harness/row.ts';
import type { Progress } from '../../harness/step.ts';
import { backToBack, runCallers } from '../../loads/callers.ts';
import { CommandNodes } from '../../loads/command-nodes.ts';
import { DEPOSIT, walletFor } from '../../loads/wallet.ts';
import { type Closers, distsOf } from '../calls/setup.ts';
import { HOST, openProxy } from './delay-proxy.ts';

/** The kinds of write that each load takes in turn. */
const MIXES = {
  put: ['put'],
  command: ['command'],
  id: ['id'],
  putAndCommand: ['put', 'command'],
  putAndId: ['put', 'id'],
  commandAndId: ['command', 'id'],
} as const;
type Mix = keyof typeof MIXES;

const CALLERS = 200;

interface Wallets {
  propose(key: string, command: typeof DEPOSIT, options?: { id: string }): Promise<unknown>;
}

/** The round trip lies between the client and the nodes, which have one shard. */
export async function measureMixes(
  roundTripMs: number,
  { settings, scratch }: Context,
  stack: Closers,
  progress: Progress,
): Promise<Figures> {
  const nodes = await CommandNodes.start(scratch(), 1, { SYNOD_MACHINE: walletFor(distsOf(settings)[0]) });
  stack.push(() => nodes[Symbol.asyncDispose]());
  const delayed = async (url: string): Promise<string> =>
    `http://${HOST}:${await openProxy(Number(new URL(url).port), roundTripMs, stack)}`;
  const client = openClient({ url: roundTripMs > 0 ? await Promise.all(nodes.urls.map(delayed)) : nodes.urls });
  stack.push(() => client.close());
  const [store, wallets, value] = [kv(client), client as unknown as Wallets, 'v'.repeat(settings.payload)];
  const writes = {
    put: (n: number) => store.put(`key-${n % 1000}`, value),
    command: (n: number) => wallets.propose(`wallet-${n % 1000}`, DEPOSIT),
    id: (n: number) => wallets.propose(`wallet-${n % 1000}`, DEPOSIT, { id: randomUUID() }),
  };
  const callers = settings.given.includes('inFlight') ? settings.inFlight : CALLERS;
  const contenderOf = (kinds: (typeof MIXES)[Mix]): Contender => {
    let n = 0;
    const call: Parameters<typeof runCallers>[0] = async (latency) => {
      const start = performance.now();
      n += 1;
      await writes[kinds[n % kinds.length]](n);
      latency.record(1000 * (performance.now() - start));
    };
    return { round: (ms) => runCallers(call, backToBack(callers), ms), readings: [] };
  };
  const turns = Object.fromEntries(Object.entries(MIXES).map(([name, kinds]) => [name, contenderOf(kinds)]));
  await runRounds(Object.values(turns), settings, settings.smoke ? undefined : progress);
  const figures: Figures = { distanceMs: roundTripMs, inFlight: callers };
  for (const [name, kinds] of Object.entries(MIXES)) {
    if (turns[name].failure !== undefined) throw new Error(turns[name].failure);
    figures[`${name}PerSecond`] = middle(valuesOf(turns[name], 'perSecond'));
    const ratios = kinds.map((kind) => Number(middle(ratiosOf(turns[name], turns[kind]))));
    if (kinds.length > 1) figures[`${name}OfSlower`] = Math.max(...ratios);
  }
  return figures;
}
