/** Collects process warnings in place of printing them. */

/** Returns the texts that `work` passed to `process.emitWarning`. It can watch them arrive in its argument. */
export async function processWarningsOf(work: (shown: string[]) => unknown): Promise<string[]> {
  const shown: string[] = [];
  const { emitWarning } = process;
  process.emitWarning = (text) => void shown.push(String(text));
  try {
    await work(shown);
  } finally {
    process.emitWarning = emitWarning;
  }
  return shown;
}
