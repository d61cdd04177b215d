/**
 * Joins the applier's header, the session table and the machine's state into one snapshot image, and steps through a
 * machine's restore. Each part is passed with its first chunk already read, because `return` runs a generator's cleanup
 * only if the generator has started.
 */

export interface Begun {
  readonly first: IteratorResult<Uint8Array>;
  readonly rest: Iterator<Uint8Array>;
}

/**
 * Yields `head` and then the chunks of each part. If the consumer stops early, every part's iterator is closed, which
 * releases its copy-on-write view.
 */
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
 * Steps through the value that a machine's `restore` returned. If `restore` is not a generator, it has already
 * finished, and may have returned anything.
 */
export function* stepsOf(returned: unknown): Generator<void> {
  const isIterable = typeof returned === 'object' && returned !== null && Symbol.iterator in returned;
  if (isIterable) for (const _step of returned as Iterable<unknown>) yield;
}
