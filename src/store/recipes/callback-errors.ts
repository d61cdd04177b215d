/** Reports the errors of the application's jobs, to its `onError` or as process warnings. */
import { inspect } from 'node:util';
import { printable } from '../../base/printable.ts';
import { ProcessWarnings } from '../../base/process-warnings.ts';

const CAUSES_MAX = 4;
const WARNING_CHARACTERS_MAX = 4000;

/** Describes a thrown value on one line, with its causes. */
export function summarize(error: unknown, causesLeft = CAUSES_MAX): string {
  try {
    if (typeof error !== 'object' || error === null) return String(error);
    const { message, name, stack, cause, errors } = error as Partial<AggregateError>;
    if (!(error instanceof Error) && typeof stack !== 'string')
      return inspect(error, { depth: 2, breakLength: Number.POSITIVE_INFINITY });
    const causes = Array.isArray(errors) ? errors : cause === undefined ? [] : [cause];
    const own = String(message || name);
    const details = causes.slice(0, causesLeft).map((one) => summarize(one, causesLeft - 1));
    const added = details.filter((detail) => !own.includes(detail));
    return added.length === 0 ? own : `${own}: ${added.join('; ')}`;
  } catch {
    return 'an error that cannot be converted to a string';
  }
}

/** Describes a thrown value with its stack, its properties and its causes. */
function describe(error: unknown): string {
  try {
    // The indentation keeps a line of a message from passing for a line of the log.
    return inspect(error, { depth: CAUSES_MAX })
      .slice(0, WARNING_CHARACTERS_MAX)
      .split('\n')
      .map(printable)
      .join('\n  ');
  } catch {
    return printable(summarize(error));
  }
}

/**
 * Returns a function that warns once about each kind of error, at a limited rate.
 *
 * @param subject Names the job in the warning.
 */
export function errorWarner(subject: string): (error: unknown) => void {
  const warnings = new ProcessWarnings();
  return (error) => warnings.emit(`${subject} failed, and has no onError. ${describe(error)}`);
}

/** Keeps a mistake in `onError` from ending the caller's work. Its own error becomes a warning. */
export function guardedHandler<Details>(
  subject: string,
  onError: (error: unknown, details: Details) => unknown,
): (error: unknown, details: Details) => void {
  const warnings = new ProcessWarnings();
  return async (error, details) => {
    try {
      await onError(error, details);
    } catch (thrown) {
      warnings.emit(`${subject} failed, and so did onError. ${describe(thrown)}`);
    }
  };
}
