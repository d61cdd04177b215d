/** During an upgrade, clients of both releases send every node the commands whose results the new rules change. */
import { type Form, habitsOf, keysOf } from '../../support/habits.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';
import type { ReleaseApi } from './release-api.ts';

/** Returns a function that stops the clients, and lists what went wrong at any node. */
export function startHabits(form: Form, releases: readonly ReleaseApi[], urls: readonly URL[]) {
  const { refused, changed } = habitsOf(form);
  const keys = keysOf(form);
  const clients = releases.flatMap(({ openClient }) =>
    urls.map(({ origin }) => openClient<UntypedMachine>({ url: origin })),
  );
  const accepted = new Set<string>();
  const problems = new Set<string>();
  let isOver = false;
  let sent = 0;
  // A command with an id also stores its reply, which for a bug has another text in each release.
  const isAccepted = (client: (typeof clients)[number], type: string): Promise<boolean> =>
    client.propose(keys[0], { type }, Math.random() < 0.5 ? { id: `${++sent}` } : {}).then(
      () => true,
      (error) => {
        if (error.code === 'ERR_SYNOD_NONDETERMINISTIC') problems.add(`${type}: ${error}`);
        return false;
      },
    );
  const load = clients.map(async (client) => {
    while (!isOver) for (const type of [...refused, ...changed]) if (await isAccepted(client, type)) accepted.add(type);
  });
  const agreeOn = async (key: string): Promise<boolean> =>
    new Set(await Promise.all(clients.map((client) => client.read(key, null)))).size === 1;
  return async (onStep: (text: string) => void): Promise<string[]> => {
    isOver = true;
    await Promise.all(load);
    for (const type of refused) {
      if (!accepted.has(type)) problems.add(`the old rules never accepted ${type}`);
      for (const client of clients) if (await isAccepted(client, type)) problems.add(`the new rules accept ${type}`);
    }
    for (const key of keys) await until(() => agreeOn(key)).catch((error) => problems.add(`${key} differs: ${error}`));
    await Promise.all(clients.map((client) => client.close()));
    onStep(`the machine ran ${accepted.size} kinds of command that rely on the old rules`);
    return [...problems];
  };
}
