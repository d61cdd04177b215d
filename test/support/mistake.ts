/** Temporarily injects a bug into correct code, to prove that a checker detects it. */

/** Replaces a property with a faulty one while `run` executes. */
export function withMistake(target: object, name: string, mistake: PropertyDescriptor, run: () => void): void {
  const sound = Object.getOwnPropertyDescriptor(target, name) as PropertyDescriptor;
  Object.defineProperty(target, name, { ...mistake, configurable: true });
  try {
    run();
  } finally {
    Object.defineProperty(target, name, sound);
  }
}
