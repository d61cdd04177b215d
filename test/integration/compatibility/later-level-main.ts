/** Runs simulated nodes of a build with a level 11 (later-level.test.ts), and prints what they have logged and answered. */
import { expectToPass } from '../../sim/nodes/harness/expect.ts';
import { code, launch, propose, startVoters } from '../../sim/nodes/harness/scene.ts';
import { AppliedMachine } from '../../support/applied-machine.ts';

const urlOf = (transactions: boolean) =>
  new URL(`later-level-machine.js?transactions=${transactions}`, import.meta.url).href;
const machine = (await import(urlOf(true))).default;
const seen: Record<string, unknown[]> = {};

for (const transactions of [false, true]) {
  const outcomes: unknown[] = (seen[`transactions: ${transactions}`] = []);
  await expectToPass(
    [1],
    async (operator) => {
      const hosts = await startVoters(operator, 3);
      const look = async (): Promise<void> => {
        await operator.until('the level is logged', () =>
          hosts.every(({ node }) => Number(node?.rollout?.rules.applied) >= 11),
        );
        const outcome = await propose(hosts[1], 'other');
        outcomes.push([hosts[1].node?.rollout?.rules.applied, code(outcome) ?? outcome]);
      };
      await look();
      for (const host of hosts) await host.execute(() => host.node?.snapshot(0));
      for (const host of hosts) host.kill(true);
      await Promise.all(hosts.map((host) => launch(operator, host)));
      await look();
    },
    { machine: urlOf(transactions), shards: 1 },
  );
}

seen['both records'] = [
  [10, 11],
  [11, 10],
].map((records) => {
  const replica = new AppliedMachine(machine, {}, { kind: 'store' });
  for (const rules of records) replica.raiseRules(rules);
  replica.restart(machine);
  return replica.applier.version.rules;
});
console.log(JSON.stringify(seen));
