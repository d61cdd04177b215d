/**
 * Scales a test: `short` in `npm test`, which has two minutes, and `long` in `npm run ci` and in mutation runs. CI
 * runs only `long`, which must therefore cover everything that `short` does.
 */
export function effort<T>(short: T, long: T): T {
  return process.env['TEST_EFFORT'] === 'long' ? long : short;
}
