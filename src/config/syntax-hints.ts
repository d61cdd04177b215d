/** Finds the line at fault in a configuration or access file, if the parser's own error does not lead to it. */

/** The no-break spaces that word processors and web pages insert: the usual, the figure and the narrow one. */
const NO_BREAK = '[\u00a0\u2007\u202f]';
const NO_BREAK_SPACE = new RegExp(NO_BREAK);
/** Matches a no-break space in the indentation, or on either side of a key's colon. */
const NEAR_KEY = new RegExp(`^[ \\t-]*${NO_BREAK}|^[^#]*?(?:${NO_BREAK} *:|: *${NO_BREAK})`);
const JSON_POSITION = /(?: in JSON)? at position (\d+).*/s;

/** Returns the lines that have a no-break space beside a key, and the text with ordinary spaces in those lines. */
export function findNoBreakSpaces(text: string): { lines: number[]; repaired: string } {
  const lines: number[] = [];
  const repaired = text.split('\n').map((line, index) => {
    if (!NO_BREAK_SPACE.test(line) || !NEAR_KEY.test(line)) return line;
    lines.push(index + 1);
    return line.split(NO_BREAK_SPACE).join(' ');
  });
  return { lines, repaired: repaired.join('\n') };
}

/** Returns the first syntax error of a JSON text. The problem quotes at most one character, because a file may hold a secret. */
export function findJsonError(text: string): { line: number; problem: string } | undefined {
  const message = jsonErrorOf(text);
  if (message === undefined) return undefined;
  // V8 omits the position from some messages, so search for the fewest lines that no continuation could repair.
  const lines = text.trimEnd().split('\n');
  let [low, high] = [1, lines.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (isBeyondRepair(`${lines.slice(0, middle).join('\n')}\n`)) high = middle;
    else low = middle + 1;
  }
  const problem = message.replace(/(?:, |^)(?:\.\.\.)?".* is not valid JSON$/s, '').replace(JSON_POSITION, '');
  return { line: low, problem: problem || 'Unexpected word' };
}

function isBeyondRepair(start: string): boolean {
  const message = jsonErrorOf(start);
  if (message === undefined || message.startsWith('Unexpected end')) return false;
  return Number(JSON_POSITION.exec(message)?.[1] ?? 0) < start.length;
}

function jsonErrorOf(text: string): string | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}
