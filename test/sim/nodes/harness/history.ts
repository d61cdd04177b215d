/**
 * Checks the calls of all clients as they complete. Each write has a unique value, and the store reports its revision,
 * so linearizability reduces to comparing positions:
 *
 *   a write gets a position above all that were acknowledged for its key before it began
 *   a read returns a position at least as high as those
 *   no position is reported with two values
 *
 * A disaster tool may lose writes. It begins a new era, whose writes come after all earlier ones. Only `synod accept`
 * issues revisions again, and not only to new writes: an earlier write that a survivor had voted for is decided again,
 * and may take the revision of a lost one.
 */

/** The position of a write in the order of its key's writes. */
interface Position {
  era: number;
  revision: number;
  value: string;
}

/** The newest acknowledged position of each key. */
export type Floors = ReadonlyMap<string, Position>;

interface Write {
  key: string;
  era: number;
  isAnswered: boolean;
  /** The era that the write may belong to instead, because it was in flight when that era began. */
  laterEra?: number;
}

const NOTHING: Position = { era: 0, revision: 0, value: 'nothing' };

export class History {
  writes = 0;
  reads = 0;
  readonly #fail: (text: string) => void;
  #floors = new Map<string, Position>();
  /** The highest revision of each key, which later writes must exceed even after a restore. */
  readonly #tokens = new Map<string, number>();
  readonly #written = new Map<string, Write>();
  /** The value at each key and revision since the last `synod accept`, whichever era its write began in. */
  readonly #values = new Map<string, string>();
  #era = 0;
  #isSuspended = false;
  /** The era that began with the last `resume`. Earlier calls may have seen a history that was abandoned. */
  #resumedEra = 0;

  constructor(fail: (text: string) => void) {
    this.#fail = fail;
  }

  get floors(): Floors {
    return new Map(this.#floors);
  }

  /**
   * Begins an era in which only the writes up to `kept` must have survived. `synod accept` lets revisions go back, and a
   * restore does not.
   */
  beginEra(kept: Floors, mayRepeatTokens = false): void {
    this.#era += 1;
    this.#floors = new Map(
      [...kept].map(([key, floor]) => [key, { ...floor, era: this.#written.get(floor.value)?.era ?? 0 }]),
    );
    if (!mayRepeatTokens) return;
    this.#tokens.clear();
    this.#values.clear();
  }

  /** Until `resume`, several histories may exist, and reads need only reflect the writes up to `kept`. */
  suspend(kept: Floors): void {
    this.beginEra(kept, true);
    this.#isSuspended = true;
  }

  /** One history is left. It may mix the writes of all earlier eras, so only their revisions order them. */
  resume(): void {
    for (const write of this.#written.values()) write.era = 0;
    this.beginEra(this.#floors, true);
    this.#isSuspended = false;
    this.#resumedEra = this.#era;
    for (const write of this.#written.values()) if (!write.isAnswered) write.laterEra = this.#era;
  }

  /** Returns the value to write, and the function to call with the revision if the write is acknowledged. */
  beginWrite(node: number, key: string): { value: string; onRevision(revision: number): void } {
    const value = `v${this.#written.size + 1}`;
    const era = this.#era;
    const token = this.#tokens.get(key) ?? 0;
    const write: Write = { key, era, isAnswered: false };
    this.#written.set(value, write);
    const onRevision = (revision: number): void => {
      this.writes += 1;
      write.isAnswered = true;
      if (this.#isSuspended || era < this.#resumedEra) return;
      if (revision <= token)
        this.#fail(`node ${node} wrote ${key} at revision ${revision}, after revision ${token} was acknowledged`);
      this.#observe(node, key, { era, revision, value });
    };
    return { value, onRevision };
  }

  /** Returns the function to call with the result of a linearizable read. */
  beginRead(node: number, key: string): (entry: { value: string; revision: number } | undefined) => void {
    const floor = this.#floors.get(key) ?? NOTHING;
    const era = this.#era;
    return (entry) => {
      this.reads += 1;
      if (era < this.#resumedEra || (this.#isSuspended && era < this.#era)) return;
      const write = entry && this.#written.get(entry.value);
      if (entry !== undefined && write?.key !== key) this.#fail(`node ${node} read ${entry.value} from ${key}`);
      if (entry !== undefined && write?.laterEra === floor.era && entry.revision > floor.revision)
        write.era = floor.era;
      const position = entry === undefined ? NOTHING : { ...entry, era: write?.era ?? 0 };
      if (isBelow(position, floor))
        this.#fail(`node ${node} read ${position.value} from ${key}, after ${floor.value} was acknowledged`);
      if (!this.#isSuspended) this.#observe(node, key, position);
    };
  }

  /** True if a write of `value` to `key` has begun. */
  wasWritten(key: string, value: string): boolean {
    return this.#written.get(value)?.key === key;
  }

  #observe(node: number, key: string, position: Position): void {
    const { era, revision, value } = position;
    const name = `${key} ${revision}`;
    const known = this.#values.get(name) ?? value;
    if (known !== value)
      this.#fail(`node ${node} has ${value} at revision ${revision} of ${key}, and another has ${known}`);
    this.#values.set(name, value);
    if (isBelow(this.#floors.get(key) ?? NOTHING, position)) this.#floors.set(key, position);
    if (era === this.#era) this.#tokens.set(key, Math.max(revision, this.#tokens.get(key) ?? 0));
  }
}

function isBelow(one: Position, other: Position): boolean {
  return one.era < other.era || (one.era === other.era && one.revision < other.revision);
}
