/** Recognizes the command with which a remote client renews a lock, lease or claim. */
import { type CommandCursor, commandCursor } from './cursor.ts';
import { ITEM_TOUCH, KV_ATOMIC, SIDECAR_PREFIX_BYTES } from './layout.ts';
import { startsWithMark } from './sidecar-mark.ts';

/**
 * True for a transaction that only extends lifetimes, and has no id. A client puts every write that has a place in call
 * order into a run, so this one may overtake the calls that wait.
 */
export function isRenewal(command: Uint8Array, isKvBeside: boolean | undefined): boolean {
  const from = startsWithMark(command) ? SIDECAR_PREFIX_BYTES : 0;
  if (command[from] !== KV_ATOMIC || (from === 0 && isKvBeside === true)) return false;
  return commandCursor.walk(command, from, command.length, onlyTouches);
}

function onlyTouches(cursor: CommandCursor): boolean {
  cursor.nextCommand();
  while (cursor.nextItem()) if (cursor.isCheck || cursor.kind !== ITEM_TOUCH) return false;
  return !cursor.isMalformed;
}
