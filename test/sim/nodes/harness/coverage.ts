/** Counts how often two features were in use at the same time. */

export const pairOf = (one: string, other: string): string => (one < other ? `${one} + ${other}` : `${other} + ${one}`);

export class Coverage {
  /** How often each pair overlapped. A feature paired with itself counts its uses. */
  readonly pairs: Record<string, number> = {};
  readonly #active = new Map<string, number>();

  /** Marks a feature as in use, until the returned function is called. */
  begin(feature: string): () => void {
    this.#active.set(feature, (this.#active.get(feature) ?? 0) + 1);
    for (const other of this.#active.keys()) {
      const pair = pairOf(feature, other);
      this.pairs[pair] = (this.pairs[pair] ?? 0) + 1;
    }
    return () => {
      const left = (this.#active.get(feature) ?? 0) - 1;
      if (left > 0) this.#active.set(feature, left);
      else this.#active.delete(feature);
    };
  }

  async during<T>(features: string | readonly string[], action: () => Promise<T>): Promise<T> {
    const ends = [features].flat().map((feature) => this.begin(feature));
    try {
      return await action();
    } finally {
      for (const end of ends) end();
    }
  }
}

/** Returns a table with one row per feature, whose columns are numbered like the rows. */
export function formatPairs(
  features: readonly string[],
  pairs: Readonly<Record<string, number>>,
  isPossible: (one: string, other: string) => boolean,
): string {
  const cell = (text: string | number): string => `${text}`.padStart(4);
  const short = (count: number): string =>
    count < 1e3 ? `${count}` : count < 1e5 ? `${Math.floor(count / 1e3)}k` : `e${Math.floor(Math.log10(count))}`;
  const rows = features.map((one, row) => {
    const cells = features.slice(0, row + 1).map((other) => {
      const count = pairs[pairOf(one, other)] ?? 0;
      return cell(count === 0 && !isPossible(one, other) ? '.' : short(count));
    });
    return `${cell(row + 1)} ${one.padEnd(24)}${cells.join('')}`;
  });
  return [...rows, ' '.repeat(29) + features.map((_, column) => cell(column + 1)).join('')].join('\n');
}
