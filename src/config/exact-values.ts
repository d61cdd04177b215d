/** Finds the values in a configuration that would not mean what their text says. */
import { tooDeep } from '../base/json-problems.ts';

/** Objects and lists may be nested this deeply. Parsers and copies recurse, and would otherwise exhaust the stack. */
export const NESTING_MAX = 100;
export const TOO_DEEP = tooDeep(NESTING_MAX);

/** A leading `~` or `$name`, `${NAME}` and `$(NAME)`, and a folder named `$NAME` or `%NAME%`. */
const UNEXPANDED = /^~|^\$[A-Za-z_]|\$[{(]|(?:^|[\\/])(?:\$[A-Z_][A-Z\d_]*|%[A-Za-z_]\w*%)(?:[\\/]|$)/;

/** Describes what a path holds that only a shell would expand. A URL is taken as it is. */
export function findPathProblem(path: string): string | undefined {
  if (/^[a-z]{2,}:/i.test(path) || !UNEXPANDED.test(path)) return undefined;
  return (
    `Synod expands neither ~ nor variables in ${JSON.stringify(path)}; write the full path, and move any data ` +
    'that is in a folder of that literal name'
  );
}
