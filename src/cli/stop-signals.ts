/** Tells a user's second stop signal from a copy of the first. */

/** A signal to a process group, such as Ctrl-C, arrives twice if a parent such as npm also forwards it. */
const COPY_MS = 500;

/** Returns a signal listener that calls `stop` for the first signal, and `force` for each later one that is no copy. */
export function stopListener(
  stop: (signal: NodeJS.Signals) => void,
  force: () => void,
  now = (): number => performance.now(),
): (signal: NodeJS.Signals) => void {
  let firstMs: number | undefined;
  return (signal) => {
    if (firstMs === undefined) {
      firstMs = now();
      stop(signal);
      return;
    }
    // A closing terminal may send SIGHUP more than once, at any time.
    if (signal !== 'SIGHUP' && now() - firstMs >= COPY_MS) force();
  };
}
