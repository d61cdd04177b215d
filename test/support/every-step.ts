/** Returns `migrations` that run `step` for each version from 1 to that of the machine. */
export function everyStep<Step>({ version = 0 }: { version?: number }, step: Step): Record<number, Step> {
  return Object.fromEntries(Array.from({ length: version }, (_, index) => [index + 1, step]));
}
