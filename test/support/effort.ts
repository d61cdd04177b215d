/**
 * Scales a test: `short` in `npm test`, and `long` in the release check. CI and the mutation runs use `short`, unless
 * the file is listed in LONG_IN_CI. `long` must cover everything that `short` does.
 */
export function effort<T>(short: T, long: T): T {
  return process.env['TEST_EFFORT'] === 'long' ? long : short;
}
