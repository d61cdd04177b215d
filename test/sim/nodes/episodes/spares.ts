/**
 * Holds the health summary to its promise. A voter is disturbed, and as soon as any member says that some nodes may fail,
 * the operator stops that many other voters. The cluster must still serve.
 */
import type { Overview } from '../../../../src/api/status/overview.ts';
import { falseIfKilled, type Host } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import type { StoryEpisode } from '../harness/stage.ts';
import { interrupt } from './episodes.ts';

/** How long the members are asked while a voter is paused or isolated. Of three voters, none may fail meanwhile. */
const ASKING_MS = 3000;

export const DISTURBANCES = ['restart', 'lost disk', 'copy', 'pause', 'isolate'] as const;

export const SPARE_EPISODES: Readonly<Record<string, StoryEpisode>> = {
  'promised spare': {
    weight: 3,
    isPossible: ({ operator }) => operator.voters.length >= 3,
    run: ({ operator }) => checkPromise(operator, operator.prng.pick(DISTURBANCES)),
  },
};

export async function checkPromise(operator: Operator, how: (typeof DISTURBANCES)[number]): Promise<void> {
  const { prng, network, around } = operator;
  const [disturbed, ...others] = operator.shuffled(operator.voters);
  const { latencyMs } = network;
  // A slow network lengthens the time in which a node is connected but does not vote.
  network.latencyMs = prng.pick([latencyMs, 60]);
  const end = await disturb(operator, disturbed, how);
  const endMs = end === undefined ? Number.POSITIVE_INFINITY : around.world.now + ASKING_MS;
  const asked = operator.members.filter((host) => end === undefined || host !== disturbed);
  let spare = 0;
  await operator.until('a member says that a node may fail', async () => {
    if (disturbed.process === undefined) disturbed.start();
    spare = await promisedSpares(operator, prng.pick(asked));
    return spare > 0 || around.world.now > endMs;
  });
  if (spare > 0) {
    operator.count('nodes stopped on a promise');
    const stopped = others.splice(0, spare);
    await operator.stop(stopped);
    around.trace(`nodes ${idsOf(stopped)} were said to be spare`);
    await operator.expectService(others[0]);
  }
  network.latencyMs = latencyMs;
  end?.();
  await operator.start(operator.members);
}

/** Returns the function that ends the disturbance, unless it ends by itself. */
async function disturb(operator: Operator, host: Host, how: string): Promise<(() => void) | undefined> {
  if (how === 'pause' || how === 'isolate') return interrupt(operator, host, how);
  if (how === 'lost disk') await operator.rejoin(host);
  else {
    await operator.stop([host]);
    if (how === 'copy') host.putBack(host.copy(), false);
    await operator.start([host]);
  }
  return undefined;
}

/** Returns how many nodes may fail according to the summary that `synod status` would print at `host`. */
async function promisedSpares({ around }: Operator, host: Host): Promise<number> {
  const { node } = host;
  const overview = node && (await host.execute(() => node.assess?.()).catch(falseIfKilled));
  if (!overview) return 0;
  const { title, text } = overview as Overview;
  around.trace(`  node ${host.id} says: ${title}. ${text}`);
  const count = /Any (one|\d+) [a-z ]+ may fail/.exec(text)?.[1] ?? '0';
  return count === 'one' ? 1 : Number(count);
}
