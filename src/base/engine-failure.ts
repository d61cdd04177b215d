/**
 * Tells the engine's uncaught errors from those of a user's machine on the same thread, which are only warnings
 * (replica/worker/machine-thread). A stack cannot, because a machine may call Synod's public API. The engine therefore
 * wraps the callbacks through which Node.js enters it.
 */

const failures = new WeakSet<object>();

export const isEngineFailure = (error: unknown): boolean => failures.has(error as object);

function asFailure(thrown: unknown): object {
  const error = typeof thrown === 'object' && thrown !== null ? thrown : new Error(String(thrown));
  failures.add(error);
  return error;
}

/** Wraps a callback of up to three arguments, so that what it throws ends the thread. A call allocates nothing. */
export function engineCallback<Callback extends (a: never, b: never, c: never) => unknown>(
  callback: Callback,
): Callback {
  return ((a, b, c) => {
    try {
      return callback(a, b, c);
    } catch (error) {
      throw asFailure(error);
    }
  }) as Callback;
}

/** Makes what the listeners of `emitter` throw end the thread. */
export function ownEvents(emitter: { emit(...event: never[]): boolean }): void {
  const { emit } = emitter;
  emitter.emit = (...event) => {
    try {
      return emit.apply(emitter, event);
    } catch (error) {
      throw asFailure(error);
    }
  };
}
