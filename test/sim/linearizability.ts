/**
 * Checks whether the history of one register is linearizable, using only the times and values of its operations. The
 * search is Wing and Gong's, with Lowe's cache of (linearized operations, value) pairs, over a linked list of calls and
 * returns.
 *
 *   events in time   c1 c2 r1 c3 r3 r2            an operation can be linearized if its call precedes every return
 *                    └─ try, unlink, continue ─┘  left in the list; on reaching a return, backtrack
 *
 * An operation without a response may take effect at any later time, or never. Times are ticks, so an operation that
 * returns in the tick in which another is called may overlap it.
 */

export interface RegisterOperation {
  isRead: boolean;
  /** The value that was written or read. */
  value: number;
  invokedAt: number;
  /** The time of the response, or Infinity if there was none. */
  respondedAt: number;
}

/** The result of a check. It is 'unknown' if the search was abandoned after `stepsMax` steps. */
export type Verdict = 'linearizable' | 'violation' | 'unknown';

interface Event {
  operation: number;
  isCall: boolean;
  next: Event;
  previous: Event;
  /** For a call event, its return event. */
  match: Event | undefined;
}

/** Searches for a linearization of the operations. The register's initial value is 0. */
export function judgeRegister(operations: readonly RegisterOperation[], stepsMax = 1_000_000): Verdict {
  return new Search(operations).run(stepsMax);
}

/**
 * Checks linearizability for a history in which each value is written once. It is exact and always terminates with a
 * verdict (Gibbons and Korach, "Testing shared memories", 1997). The operations on one value form a zone between their
 * earliest response and their latest call.
 *
 *   forward zone    the response precedes the call: the register held the value throughout, so these must be disjoint
 *   backward zone   all operations overlap: the zone must not lie inside the forward zone of another value
 */
export function judgeUniqueWrites(operations: readonly RegisterOperation[]): Verdict {
  const zones = new Map<number, Zone>([
    [0, { first: Number.NEGATIVE_INFINITY, last: Number.NEGATIVE_INFINITY, writtenAt: Number.NEGATIVE_INFINITY }],
  ]);
  const reads = operations.filter(({ isRead }) => isRead);
  const seen = new Set(reads.map(({ value }) => value));
  for (const write of operations) {
    if (write.isRead || (write.respondedAt === Number.POSITIVE_INFINITY && !seen.has(write.value))) continue;
    zones.set(write.value, { first: write.respondedAt, last: write.invokedAt, writtenAt: write.invokedAt });
  }
  for (const { value, invokedAt, respondedAt } of reads) {
    const zone = zones.get(value);
    if (zone === undefined || respondedAt < zone.writtenAt) return 'violation';
    zone.first = Math.min(zone.first, respondedAt);
    zone.last = Math.max(zone.last, invokedAt);
  }
  return areZonesApart([...zones.values()]) ? 'linearizable' : 'violation';
}

interface Zone {
  /** The earliest response time and the latest call time among the operations on one value. */
  first: number;
  last: number;
  writtenAt: number;
}

function areZonesApart(zones: readonly Zone[]): boolean {
  const forward = zones.filter(({ first, last }) => first < last).sort((a, b) => a.first - b.first);
  for (let i = 1; i < forward.length; i++) if ((forward[i] as Zone).first < (forward[i - 1] as Zone).last) return false;
  return zones
    .filter(({ first, last }) => first >= last)
    .every(({ first, last }) => !forward.some((zone) => zone.first < last && first < zone.last));
}

class Search {
  readonly #operations: readonly RegisterOperation[];
  readonly #head: Event;
  readonly #taken: Uint32Array;
  readonly #seen = new Set<string>();
  readonly #stack: { call: Event; value: number }[] = [];
  #value = 0;

  constructor(operations: readonly RegisterOperation[]) {
    this.#operations = operations;
    this.#taken = new Uint32Array((operations.length + 31) >> 5);
    this.#head = makeList(operations);
  }

  run(stepsMax: number): Verdict {
    let event = this.#head.next;
    for (let step = 0; step < stepsMax; step++) {
      if (event === this.#head) return 'linearizable';
      const operation = this.#operations[event.operation] as RegisterOperation;
      if (event.isCall) {
        if (this.#take(event, operation)) event = this.#head.next;
        else event = event.next;
        continue;
      }
      // All completed operations are linearized. The remaining ones have no response, and need not have taken effect.
      if (operation.respondedAt === Number.POSITIVE_INFINITY) return 'linearizable';
      const last = this.#stack.pop();
      if (last === undefined) return 'violation';
      this.#giveBack(last.call, last.value);
      event = last.call.next;
    }
    return 'unknown';
  }

  /**
   * Linearizes the operation next. Returns false if it is a read of another value, or if the resulting state was
   * already tried.
   */
  #take(call: Event, { isRead, value }: RegisterOperation): boolean {
    if (isRead && value !== this.#value) return false;
    const word = call.operation >> 5;
    const bit = 1 << (call.operation & 31);
    this.#taken[word] = this.#taken[word] | bit;
    const next = isRead ? this.#value : value;
    const key = `${this.#taken.join()}:${next}`;
    if (this.#seen.has(key)) {
      this.#taken[word] = this.#taken[word] & ~bit;
      return false;
    }
    this.#seen.add(key);
    this.#stack.push({ call, value: this.#value });
    this.#value = next;
    unlink(call);
    unlink(call.match as Event);
    return true;
  }

  #giveBack(call: Event, value: number): void {
    const word = call.operation >> 5;
    this.#taken[word] = this.#taken[word] & ~(1 << (call.operation & 31));
    this.#value = value;
    link(call.match as Event);
    link(call);
  }
}

/**
 * Builds a circular list of all calls and returns in time order, and returns its head. At equal times, calls come
 * first.
 */
function makeList(operations: readonly RegisterOperation[]): Event {
  const head = { operation: -1, isCall: false, match: undefined } as unknown as Event;
  const events = operations.flatMap((_, operation): Event[] => {
    const end = { operation, isCall: false, match: undefined, next: head, previous: head };
    return [{ operation, isCall: true, match: end, next: head, previous: head }, end];
  });
  const timeOf = ({ operation, isCall }: Event): number => {
    const { invokedAt, respondedAt } = operations[operation] as RegisterOperation;
    return isCall ? invokedAt : respondedAt;
  };
  events.sort((a, b) => compare(timeOf(a), timeOf(b)) || Number(b.isCall) - Number(a.isCall));
  let previous = head;
  for (const event of events) {
    previous.next = event;
    event.previous = previous;
    previous = event;
  }
  previous.next = head;
  head.previous = previous;
  return head;
}

/** Compares two times like `a - b`, except that two infinities are equal. */
function compare(a: number, b: number): number {
  return a === b ? 0 : a - b;
}

function unlink(event: Event): void {
  event.previous.next = event.next;
  event.next.previous = event.previous;
}

function link(event: Event): void {
  event.previous.next = event;
  event.next.previous = event;
}
