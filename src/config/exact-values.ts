/** Finds the values in a configuration that would not mean what their text says. */

/** Objects and lists may be nested this deeply. Parsers and copies recurse, and would otherwise exhaust the stack. */
export const NESTING_MAX = 100;
export const TOO_DEEP = `objects and lists are nested more than ${NESTING_MAX} levels deep`;
export const ROUNDED = 'would be rounded; put it in quotes to pass it as text, or use fewer digits';

const DECIMAL = /^[-+]?(\d*)(?:\.(\d*))?(?:e[-+]?\d+)?$/i;
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*|[[\]{}]/g;
const NUMBER_SHOWN_MAX = 40;
/** A leading `~` or `$name`, `${NAME}` and `$(NAME)`, and a folder named `$NAME` or `%NAME%`. */
const UNEXPANDED = /^~|^\$[A-Za-z_]|\$[{(]|(?:^|[\\/])(?:\$[A-Z_][A-Z\d_]*|%[A-Za-z_]\w*%)(?:[\\/]|$)/;

/** True if `value`, which was read from `text`, has lost digits or is an integer that not every reader keeps. */
export function isRounded(text: string, value: number): boolean {
  const digits = significantDigits(text);
  if (digits === undefined || /^[-+]?\d+$/.test(text)) return Math.abs(value) > Number.MAX_SAFE_INTEGER;
  return digits !== significantDigits(String(value));
}

/** Returns undefined for another notation, such as hexadecimal. */
function significantDigits(text: string): string | undefined {
  const [, whole, fraction = ''] = DECIMAL.exec(text) ?? [];
  return whole === undefined ? undefined : (/[1-9](?:\d*[1-9])?/.exec(whole + fraction)?.[0] ?? '');
}

/** Describes the first number in a JSON text that would be rounded, or nesting beyond `nestingMax`. */
export function findJsonProblem(text: string, nestingMax = NESTING_MAX): string | undefined {
  let depth = 0;
  for (const [token] of text.matchAll(JSON_TOKEN)) {
    if (token === '[' || token === '{') depth += 1;
    else if (token === ']' || token === '}') depth -= 1;
    else if (!token.startsWith('"') && isRounded(token, Number(token)))
      return `the number ${token.slice(0, NUMBER_SHOWN_MAX)} ${ROUNDED}`;
    if (depth > nestingMax) return TOO_DEEP;
  }
  return undefined;
}

/** Describes what a path holds that only a shell would expand. A URL is taken as it is. */
export function findPathProblem(path: string): string | undefined {
  if (/^[a-z]{2,}:/i.test(path) || !UNEXPANDED.test(path)) return undefined;
  return (
    `Synod expands neither ~ nor variables in ${JSON.stringify(path)}; write the full path, and move any data ` +
    'that is in a folder of that literal name'
  );
}
