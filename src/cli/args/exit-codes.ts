/** The exit codes and error output that all commands share. The manual lists the same table. */
import { SynodError } from '../../base/errors.ts';
import { printable, printableJson, printableLines } from '../../base/printable.ts';
import { DirectoryError, FlagError } from './flags.ts';
import type { ShownValue } from './machine-values.ts';

export const EXIT_OK = 0;
export const EXIT_FAILED = 1;
export const EXIT_USAGE = 2;
export const EXIT_RETRY = 3;
export const EXIT_UNKNOWN = 4;
export const EXIT_NO = 5;
export const EXIT_INTERRUPTED = 130;

export const EXIT_CODES: Readonly<Record<number, string>> = {
  [EXIT_OK]: 'success',
  [EXIT_FAILED]: 'failed; the message says why',
  [EXIT_USAGE]: 'invalid command line, configuration or environment; nothing was attempted',
  [EXIT_RETRY]: 'not executed, and safe to retry: no leader, a timeout, or an unreachable node',
  [EXIT_UNKNOWN]: 'sent, but the outcome is unknown',
  [EXIT_NO]: 'negative result: key not found, revision mismatch, refusal by the machine, damage found, or not ready',
  [EXIT_INTERRUPTED]: 'interrupted, after a clean shutdown',
};

const isUsageError = (error: unknown): boolean => error instanceof FlagError || error instanceof DirectoryError;

/** Returns the exit code for an error. */
export function exitCodeOf(error: unknown): number {
  if (isUsageError(error)) return EXIT_USAGE;
  if (!(error instanceof SynodError)) return EXIT_FAILED;
  if (error.code === 'ERR_SYNOD_CONFIG') return EXIT_USAGE;
  if (error.code === 'ERR_SYNOD_OUTCOME_UNKNOWN') return EXIT_UNKNOWN;
  return error.retryable ? EXIT_RETRY : EXIT_FAILED;
}

/** Formats an error as text or as one line of JSON. `machineData` is the data of a machine's refusal. */
export function describeError(error: unknown, isJson: boolean, machineData?: ShownValue): string {
  const code = error instanceof SynodError ? error.code : isUsageError(error) ? 'ERR_SYNOD_CONFIG' : undefined;
  const message = error instanceof Error ? error.message : String(error);
  const { machineCode, issues } = error instanceof SynodError ? error : ({} as Partial<SynodError>);
  if (isJson) {
    const retryable = error instanceof SynodError && error.retryable;
    return printableJson({
      error: { code: code ?? 'ERR_SYNOD_INVARIANT', message, retryable, machineCode, machineData, issues },
    });
  }
  if (error instanceof SynodError) {
    const details = machineCode === undefined ? '' : ` (${[machineCode, machineData?.text ?? []].flat().join(': ')})`;
    // A machine's refusal may quote its users, whose text must not begin a line.
    const isOfMachine =
      machineCode !== undefined || error.code === 'ERR_SYNOD_REJECTED' || error.code === 'ERR_SYNOD_VALUE';
    return (isOfMachine ? printable : printableLines)(`synod: ${error.code}: ${message}${details}`);
  }
  if (isUsageError(error)) return printableLines(`synod: ${message}`);
  return printableLines(error instanceof Error && error.stack !== undefined ? error.stack : message);
}

export const REQUEST_EXITS = [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_RETRY, EXIT_UNKNOWN];
