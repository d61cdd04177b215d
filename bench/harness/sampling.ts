/** Times one round of a load with tinybench. The round is a series of short windows, each of which is one sample. */
import { Bench } from 'tinybench';

/** A window is long enough to contain many batches, and short enough that a round has several. */
export const WINDOW_MS = 50;

/**
 * Calls `window` for at least `ms` milliseconds, and returns the operations per second.
 *
 * @param window Runs or watches the load for a while, and returns the operations completed since its previous call.
 * @param drain Stops the load and waits for the operations in flight, whose time and number count toward the last sample.
 */
export async function sampleRate(
  window: () => number | Promise<number>,
  ms: number,
  drain?: () => Promise<number>,
): Promise<number> {
  const bench = new Bench({ time: ms, iterations: 1, warmup: false, timestampProvider: 'hrtimeNow', throws: true });
  let operations = 0;
  let first: number | undefined;
  let previous: number | undefined;
  const sample = async (): Promise<{ overriddenDuration: number }> => {
    // A load goes on between two windows, so each sample starts where the previous one ended.
    const start = previous ?? bench.now();
    first ??= start;
    operations += await window();
    previous = bench.now();
    if (drain !== undefined && previous - first >= ms) {
      operations += await drain();
      previous = bench.now();
    }
    return { overriddenDuration: previous - start };
  };
  const [{ result }] = await bench.add('round', sample, { async: true }).run();
  if (result.state !== 'completed') throw new Error(`The round did not complete: its state is ${result.state}.`);
  return (1000 * operations) / (result.latency.mean * result.latency.samplesCount);
}
