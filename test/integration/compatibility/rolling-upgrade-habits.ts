/** During an upgrade, clients of both releases send their nodes the commands whose results the new rules change. */
import { isDeepStrictEqual } from 'node:util';
import { changedCommandsOf, type Habit, keysOf } from '../../support/changed-commands.ts';
import type { Form } from '../../support/habits-13.ts';
import { defineHabits } from '../../support/habits-14.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';
import type { ClientSide } from './release-api.ts';

/** Returns a function that stops the clients, and lists what went wrong at any node. */
export function startHabits(form: Form, sides: readonly ClientSide[]) {
  const habits = changedCommandsOf(form);
  const keys = keysOf(form);
  const clients = sides.flatMap(({ api, urls }) =>
    urls.map((url) => api.openClient<UntypedMachine>({ url, machine: defineHabits(api, form) })),
  );
  const seenBefore = new Set<Habit>();
  const problems = new Set<string>();
  let isOver = false;
  let sent = 0;
  // A command with an id also stores its reply, which must be equal in both releases.
  const outcomeOf = (client: (typeof clients)[number], [command]: Habit): Promise<string> =>
    client.propose(keys[0], command, Math.random() < 0.5 ? { id: `${++sent}` } : {}).then(
      () => 'ok',
      (error) => {
        if (error.code === 'ERR_SYNOD_NONDETERMINISTIC') problems.add(`${JSON.stringify(command)}: ${error}`);
        return error.code;
      },
    );
  const load = clients.map(async (client) => {
    while (!isOver)
      for (const habit of habits) if ((await outcomeOf(client, habit)) === habit[1]) seenBefore.add(habit);
  });
  const agreeOn = async (key: string): Promise<boolean> => {
    const states = await Promise.all(clients.map((client) => client.read(key, null)));
    return states.every((state) => isDeepStrictEqual(state, states[0]));
  };
  return async (onStep: (text: string) => void): Promise<string[]> => {
    isOver = true;
    await Promise.all(load);
    for (const habit of habits) {
      const [command, before, after] = [JSON.stringify(habit[0]), habit[1], habit[2]];
      if (!seenBefore.has(habit)) problems.add(`the old rules never answered ${command} with ${before}`);
      for (const client of clients) {
        const outcome = await outcomeOf(client, habit);
        if (outcome !== after) problems.add(`the new rules answer ${command} with ${outcome}`);
      }
    }
    for (const key of keys) await until(() => agreeOn(key)).catch((error) => problems.add(`${key} differs: ${error}`));
    await Promise.all(clients.map((client) => client.close()));
    onStep(`the machine ran ${seenBefore.size} kinds of command that rely on the old rules`);
    return [...problems];
  };
}
