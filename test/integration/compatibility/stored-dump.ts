/**
 * What the writer and the reader of the fixture `dump-*` share: the commands of a store at kv version 1, and their results.
 * The dump after the first round has several chunks of slots, several pages, tombstones, free blocks and expiries.
 */
export interface Write {
  key: string;
  /** Undefined for a deletion. */
  value?: string;
  ttlMs?: number;
}

export const TTL_MS = 2_000_000_000;

const each = (count: number, step: number, write: (n: number) => Omit<Write, 'key'>): Write[] =>
  Array.from({ length: count / step }, (_, i) => ({ key: `key-${i * step}`, ...write(i * step) }));

/** The first round is in the snapshot and the backup, and the second only in the log. */
export const ROUNDS: Write[][] = [
  [
    ...each(16_500, 1, (n) => ({ value: 'v'.repeat(n % 7) })),
    ...[1, 2, 3].map((n) => ({ key: `large-${n}`, value: `${n}`.repeat(300_001 * n) })),
    ...each(900, 3, (n) => ({ value: 'grown'.repeat(n % 100) })),
    ...each(1000, 5, (n) => ({ value: 'lasting'.repeat(n % 9), ttlMs: TTL_MS })),
    ...each(300, 15, () => ({ value: 'shrunk' })),
    ...each(16_000, 4, () => ({})),
    { key: 'large-1' },
  ],
  [...each(140, 7, () => ({})), ...each(100, 2, (n) => ({ value: `later ${n}` }))],
];

/** Returns the keys after `rounds` rounds. At version 1, only a put takes a revision. */
export function keysAfter(rounds: number): Map<string, Write & { revision: number }> {
  const keys = new Map<string, Write & { revision: number }>();
  let revision = 0;
  for (const write of ROUNDS.slice(0, rounds).flat())
    if (write.value === undefined) keys.delete(write.key);
    else keys.set(write.key, { ...write, revision: ++revision });
  return keys;
}
