/**
 * An offline tool installs its clock and random numbers for its whole thread (machine/environment/determinism.ts).
 * Simulated processes share their globals, so a node's machine that is created meanwhile would adopt the tool's sources,
 * and read the host's clock once the tool has ended.
 */
const SOURCES = Symbol.for('synod.deterministicSources');
const globals = globalThis as { [SOURCES]?: unknown };

let hidden: unknown;

/** Shows or hides a tool's sources. Tools run on a main thread, and the machines of nodes on other threads. */
export function showToolSources(isShown: boolean): void {
  if (isShown && hidden !== undefined) {
    globals[SOURCES] = hidden;
    hidden = undefined;
  } else if (!isShown && globals[SOURCES] !== undefined) {
    hidden = globals[SOURCES];
    delete globals[SOURCES];
  }
}
