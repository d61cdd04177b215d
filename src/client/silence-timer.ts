/**
 * Measures how long a node has been silent. The time passes in short steps, so that a blocked or overloaded client does
 * not take its own delay for the node's. It would otherwise open further connections, and delay itself even more.
 */
export const SILENCE_STEP_MS = 100;

/** Calls `onSilence` after `ms`, unless the returned function is called first. It does not keep the process alive. */
export function afterSilence(ms: number, onSilence: () => void): () => void {
  let leftMs = ms;
  const timer = setInterval(() => {
    leftMs -= SILENCE_STEP_MS;
    if (leftMs > 0) return;
    clearInterval(timer);
    onSilence();
  }, SILENCE_STEP_MS).unref();
  return () => clearInterval(timer);
}
