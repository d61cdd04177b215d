/**
 * Joins the applier's head, the session table and the machine into one image, and steps through a machine's restore.
 * Each part comes with its first chunk, because `return` runs a generator's cleanup only once it has started.
 */

export interface Begun {
  readonly first: IteratorResult<Uint8Array>;
  readonly rest: Iterator<Uint8Array>;
}

/** Yields the head and then each part's chunks. If the image is abandoned, every part releases its view. */
export function* chainParts(head: Uint8Array, parts: readonly Begun[]): Generator<Uint8Array> {
  try {
    yield head;
    for (const { first, rest } of parts) {
      for (let part = first; part.done !== true; part = rest.next()) yield part.value;
    }
  } finally {
    for (const { rest } of parts) rest.return?.();
  }
}

/**
 * Steps through the result of a machine's `restore`. A method that is not a generator has already finished, and may
 * return anything.
 */
export function* stepsOf(returned: unknown): Generator<void> {
  const isIterable = typeof returned === 'object' && returned !== null && Symbol.iterator in returned;
  if (isIterable) for (const _step of returned as Iterable<unknown>) yield;
}
