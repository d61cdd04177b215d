/**
 * Marks where a report begins to quote a machine's exception, which may hold stored data. The logger gets the whole
 * report, and callers and the status get it without the quote.
 */

const QUOTE_WORDS = 'the machine threw: ';

export const quoteMachine = (message: string): string => QUOTE_WORDS + message;

export function withoutQuote(report: string): string {
  const at = report.indexOf(QUOTE_WORDS);
  return at < 0 ? report : `${report.slice(0, at)}the machine threw, and the node's log has the details`;
}

/** Returns the message of an error for the logger, with that of its cause if it lacks it. */
export function withCause({ message, cause }: Error): string {
  return cause instanceof Error && !message.includes(cause.message) ? `${message}\n${cause.message}` : message;
}
