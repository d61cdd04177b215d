/**
 * `npm run verify -- fuzz --frames 10000000 [--seed N]` feeds random and mutated frames to the decoder. At the first
 * failure it prints the command that replays it, and exits with 1.
 */
import { parseArgs } from 'node:util';
import { fuzzFrames } from './frame-fuzz.ts';

const FRAMES_DEFAULT = 1_000_000;
/** The frames per seed are few enough that a failure replays quickly. */
const FRAMES_PER_SEED = 200_000;
/**
 * The limit on memory growth during the whole run. The receiver allocates once per connection and then frees that
 * memory.
 */
const GROWTH_BYTES_MAX = 256 << 20;

function main(): void {
  const { values } = parseArgs({ options: { frames: { type: 'string' }, seed: { type: 'string' } } });
  const frames = Number(values.frames ?? FRAMES_DEFAULT);
  const first = Number(values.seed ?? 1);
  const startMs = performance.now();
  const atStart = process.memoryUsage.rss();
  const verdicts = new Map<string, number>();
  const totals = { connections: 0, delivered: 0, bursts: 0, peak: 0 };
  for (let done = 0, seed = first; done < frames; done += FRAMES_PER_SEED, seed++) {
    const count = Math.min(FRAMES_PER_SEED, frames - done);
    try {
      const { target, connections } = fuzzFrames(seed, count);
      for (const [reason, number] of target.verdicts) verdicts.set(reason, (verdicts.get(reason) ?? 0) + number);
      totals.connections += connections;
      totals.delivered += target.delivered;
      totals.bursts += target.bursts;
    } catch (error) {
      console.error(error, `\nreplay: npm run verify -- fuzz --frames ${count} --seed ${seed}`);
      process.exitCode = 1;
      return;
    }
    totals.peak = Math.max(totals.peak, process.memoryUsage.rss() - atStart);
  }
  const seconds = (performance.now() - startMs) / 1000;
  console.log(
    `${frames} frames, seeds from ${first}, ${seconds.toFixed(1)} s, ${Math.round(frames / seconds)} frames/s`,
  );
  console.log(`${totals.connections} connections, ${totals.bursts} bursts read, ${totals.delivered} frames delivered`);
  console.log(`cut off: ${[...verdicts].map(([reason, count]) => `${reason} ${count}`).join(', ')}`);
  console.log(`memory: at most ${(totals.peak / 2 ** 20).toFixed(0)} MiB above the start`);
  if (totals.peak > GROWTH_BYTES_MAX || totals.delivered === 0) process.exitCode = 1;
}

main();
