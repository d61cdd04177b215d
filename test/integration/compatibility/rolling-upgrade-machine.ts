/** Clients of an earlier release and of this one send commands with ids and timers to a user's machine during an upgrade. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Form } from '../../support/habits-13.ts';
import { writeHabits } from '../../support/habits-14.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';
import type { ClientSide } from './release-api.ts';
import { startHabits } from './rolling-upgrade-habits.ts';
import { type Kind, writeOrders } from './stored-orders.ts';

const TIMEOUT_MS = 60_000;
let modules = 0;

const isOrders = (kind: Kind | Form): kind is Kind => kind === 'plain' || kind === 'store';

/** Writes the machine for one start of a node. It imports `defineMachine` from the release of `program`. */
export function machineFor(program: string, directory: string, kind: Kind | Form): string {
  const folder = join(directory, `machine-${modules++}`);
  mkdirSync(folder, { recursive: true });
  const entry = new URL('../index.js', pathToFileURL(program)).href;
  return isOrders(kind) ? writeOrders(folder, entry, kind, 1) : writeHabits(folder, entry, kind);
}

/** Returns a function that stops the clients, and lists what went wrong at any node. */
export const startMachineLoad = (kind: Kind | Form, sides: readonly ClientSide[], urls: readonly URL[]) =>
  isOrders(kind) ? startOrders(sides, urls) : startHabits(kind, sides);

function startOrders(sides: readonly ClientSide[], urls: readonly URL[]) {
  let isOver = false;
  const run = async ({ api: { openClient }, urls: own }: ClientSide, index: number): Promise<number> => {
    await using client = openClient<UntypedMachine>({ url: own, timeoutMs: TIMEOUT_MS });
    let count = 0;
    while (!isOver) {
      const command = { euros: 1, timer: `${++count}`, afterMs: 100 };
      const sum = await client.propose(`customer-${index}`, command, { id: `${count}` });
      if (sum !== count) throw new Error(`command ${count} gave ${sum}`);
    }
    for (const url of urls) {
      await using reader = openClient<UntypedMachine>({ url: url.origin, timeoutMs: TIMEOUT_MS });
      await until(async () => (await reader.read(`customer-${index}`, null)).fired.length >= count);
      const { sum, fired } = await reader.read(`customer-${index}`, null);
      if (sum !== count || fired.length !== count)
        throw new Error(`${url.host} has the sum ${sum} and ${fired.length} timers after ${count} commands`);
    }
    return count;
  };
  const outcomes = Promise.allSettled(sides.map(run));
  return async (onStep: (text: string) => void): Promise<string[]> => {
    isOver = true;
    const results = await outcomes;
    const counts = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
    onStep(
      `the machine applied ${counts.join(' and ')} commands of the old and the new client, and fired their timers`,
    );
    return results.flatMap((result) => (result.status === 'rejected' ? `the machine: ${result.reason}` : []));
  };
}
