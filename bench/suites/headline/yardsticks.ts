/** What the headline cases are compared with: floors, which always run, and peers, which may not be installed. */
import { LOG_BLOCK_BYTES } from '../../../src/base/limits.ts';
import { RawDisk } from '../../floors/raw-medium.ts';
import type { Context } from '../../harness/harness.ts';
import type { Round } from '../../harness/rounds.ts';
import { sampleRate } from '../../harness/sampling.ts';
import { buildRaft, type PeerLoad, type PeerRun, runRaft } from '../../peers/c-raft.ts';
import { missingRedis, runRedis } from '../../peers/redis.ts';
import { closedLoop, promiseFloor } from '../calls/load.ts';
import { type Closers, keysOf, textOf } from '../calls/setup.ts';
import { openRawRing } from '../limits/limits.bench.ts';
import { CALLERS, type Floor } from './cases.ts';

const RING_COMMANDS = 16_384;

export async function openFloor(floor: Floor, context: Context, stack: Closers): Promise<Round> {
  const rate = await floorRate(floor, context, stack);
  return async (ms) => ({ perSecond: await rate(ms) });
}

async function floorRate(floor: Floor, context: Context, stack: Closers): Promise<(ms: number) => Promise<number>> {
  const { settings, scratch } = context;
  const [{ all, at }, value] = [keysOf(settings.keys), textOf(settings.payload)];
  switch (floor) {
    case 'disk': {
      const files = (settings.replicas >> 1) + 1;
      const disk = await RawDisk.open({ directory: scratch(), files, threadsPerFile: 1, writeBytes: LOG_BLOCK_BYTES });
      stack.push(() => disk.close());
      const append = (): number => {
        disk.append(files);
        return 1;
      };
      return (ms) => sampleRate(append, ms);
    }
    case 'promises': {
      const call = promiseFloor(at, value);
      return (ms) => closedLoop(call, CALLERS, ms);
    }
    case 'ring': {
      const rings = openRawRing(settings);
      return (ms) => sampleRate(() => rings.run(RING_COMMANDS), ms);
    }
    case 'map': {
      const map = new Map(all.map((key) => [key, value]));
      return (ms) => closedLoop((n) => map.get(at(n)), 1, ms);
    }
  }
}

/** Returns a function that creates a peer's load, or the reason why the peer cannot run on this host. */
export function openPeer(
  key: 'cRaft' | 'redis',
  { settings, scratch }: Context,
): ((inFlight: number) => Round) | string {
  const loadsOf =
    (run: (load: PeerLoad) => Promise<PeerRun>) =>
    (inFlight: number): Round =>
    async (ms) => {
      const { opsPerSecond, p50, p99 } = await run({ payloadBytes: settings.payload, inFlight, seconds: ms / 1000 });
      return { perSecond: opsPerSecond, p50Us: p50, p99Us: p99 };
    };
  if (key === 'redis') return missingRedis() ?? loadsOf((load) => runRedis(scratch(), load));
  const raft = buildRaft(scratch());
  return 'missing' in raft ? raft.missing : loadsOf((load) => runRaft(raft.program, scratch(), load));
}
