/** Lets a logger or a tracer inside a handler do what differs between replicas. */

/** The flag is global, because the machine and its engine may be different copies of this package. */
const FLAG = Symbol.for('synod.unreplicated');
const globals = globalThis as typeof globalThis & { [FLAG]?: boolean };

export const isUnreplicated = (): boolean => globals[FLAG] === true;

/**
 * Runs code that may differ between replicas, such as a logger or a tracer, and returns its result. Inside `work`, the
 * random functions of `crypto` do not throw, `Math.random()` leaves the command's numbers alone, and `async` functions
 * and promises are allowed. Outside a handler, it only calls `work`.
 *
 * Nothing that `work` computes may reach the state, a reply, a timer or a message, or the replicas diverge.
 *
 * @example
 * unreplicated(() => logger.info({ eventId: crypto.randomUUID() }, 'order placed'));
 */
export function unreplicated<Result>(work: () => Result): Result {
  const before = isUnreplicated();
  globals[FLAG] = true;
  try {
    return work();
  } finally {
    globals[FLAG] = before;
  }
}
