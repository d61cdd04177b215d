/** The cases of a machine that is passed to `openCluster` as a value, for Jest and Vitest. */
import { openCluster } from 'synod';
import counter, { byTens, countBy } from './counter.mjs';

const TIMEOUT_MS = 60_000;
const open = (options) => openCluster({ durability: 'memory', replicas: 1, shards: 1, ...options });

/** `openInline` opens a machine that the test file itself defines. */
export function testMachineValue(test, expect, openInline) {
  const opens = async () => {
    const cluster = await open({ machine: counter });
    await cluster.propose('ann', null);
    expect(await cluster.read('ann', null)).toBe(1);
    await cluster.close();
  };
  test('the imported machine opens', opens, TIMEOUT_MS);
  test('it opens a second time', opens, TIMEOUT_MS);
  test('other machines from the same file are refused', async () => {
    for (const machine of [byTens, countBy(2)])
      await expect(open({ machine })).rejects.toThrow(/counter\.mjs defines the machine, but/);
  });
  test('a machine that the test file defines is refused', () =>
    expect(openInline(open)).rejects.toThrow(/the file that opens it/));
}
