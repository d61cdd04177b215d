/** Turns the flag `--command` of `synod tune` and of the benchmarks into commands for a user's state machine. */

import { kindsOf, prefixesOf } from '../../api/kinds.ts';
import { isPartitioned } from '../../api/partitions.ts';
import { UNKNOWN_TYPE } from '../../machine/definition/typed-replies.ts';
import { definitionOf } from '../../machine/hosting/load.ts';
import { FlagError } from '../args/flags.ts';

export const EXAMPLE_COMMAND = '{"from":"cash","to":"account-$n","amount":1}';
/** The keys of a partitioned machine are spread over this many partitions, so that the shards get similar loads. */
const PARTITIONS = 1024;
/** The search for keys that accept the command uses the numbers below this. */
export const KEYS_TRIED = 32;

/** Makes the command with the number `n`. */
export type CommandAt = (n: number) => unknown;

/**
 * Returns the commands for the machine in a module: values for a machine of `defineMachine`, and otherwise the text's
 * bytes. Throws if the machine cannot be loaded or the command is not what it takes.
 */
export async function machineCommands(machine: string, command: string): Promise<CommandAt> {
  if ((await definitionOf(machine)) !== undefined) return jsonCommands(command);
  return (n) => Buffer.from(textAt(command, n));
}

/** Returns the values of a JSON template. Throws FlagError if it is not JSON. */
export function jsonCommands(command: string): CommandAt {
  try {
    JSON.parse(textAt(command, 0));
  } catch {
    throw new FlagError('--command', `expected JSON, such as '${EXAMPLE_COMMAND}', got '${command}'`);
  }
  return (n) => JSON.parse(textAt(command, n));
}

/** Makes the routing key with the number `n` from a plain name. */
export type KeyAt = (name: string, n: number) => string;

export const keysUnder =
  (prefix: string, hasPartitions: boolean): KeyAt =>
  (name, n) =>
    hasPartitions ? `{p${n % PARTITIONS}}${prefix}${name}` : prefix + name;

/**
 * Makes the first call with each prefix of the machine's kinds, and returns the keys of the first that succeeds. If none
 * succeeds, it throws the error of a kind that has a handler, if any has.
 */
export async function acceptedKeys(machine: string, call: (keyAt: KeyAt) => Promise<unknown>): Promise<KeyAt> {
  const definition = (await definitionOf(machine)) ?? {};
  let failure: unknown;
  for (const prefix of prefixesOf(kindsOf(definition))) {
    const keyAt = keysUnder(prefix, isPartitioned(definition));
    try {
      await call(keyAt);
      return keyAt;
    } catch (error) {
      if (failure === undefined || !String(error).includes(UNKNOWN_TYPE)) failure = error;
    }
  }
  throw failure;
}

/** Like `acceptedKeys`, for lists of existing keys. It tries several of each, because a command need not suit every key. */
export async function acceptedList(
  lists: readonly string[][],
  call: (key: string, n: number) => Promise<unknown>,
): Promise<string[]> {
  let failure: unknown;
  for (const keys of lists) {
    for (const [n, key] of keys.slice(0, KEYS_TRIED).entries()) {
      try {
        await call(key, n);
        return keys;
      } catch (error) {
        if (failure === undefined || !String(error).includes(UNKNOWN_TYPE)) failure = error;
      }
    }
  }
  throw failure;
}

/** Returns the error for a machine that failed on the first command, after which a measurement would mean nothing. */
export function commandError(command: string, error: unknown, remedy = ''): FlagError {
  const reason = (error as Error).message.split('\n', 1)[0];
  return new FlagError(
    '--command',
    `pass a command that the machine accepts; '${command}' failed with: ${reason}${remedy}`,
  );
}

/** True if each command of the template is another. They must then be made as they are sent. */
export const isNumbered = (template: string): boolean => template.includes('$n');

export function textAt(template: string, n: number): string {
  return template.replaceAll('$n', String(n));
}
