/** A machine reports each call here. The simulator then charges its cost (costs.ts); a real process does nothing. */
export const work = { run: (_nominalMs = 0): void => {} };
