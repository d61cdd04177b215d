/** The cases of a machine that is passed as a value, for Jest and Vitest. */
import { openTestCluster } from 'synod/testing';
import counter, { countBy } from './counter.mjs';

const TIMEOUT_MS = 60_000;

/** `openInline` opens a machine that the test file itself defines. */
export function testMachineValue(test, expect, openInline) {
  const opens = async () => {
    const cluster = await openTestCluster({ machine: counter });
    await cluster.propose('ann', null);
    expect(await cluster.read('ann', null)).toBe(1);
    await cluster.close();
  };
  test('the imported machine opens', opens, TIMEOUT_MS);
  test('it opens a second time', opens, TIMEOUT_MS);
  test('another machine from the same file is refused', () =>
    expect(openTestCluster({ machine: countBy(2) })).rejects.toThrow(/counter\.mjs defines the machine, but/));
  test('a machine that the test file defines is refused', () =>
    expect(openInline(openTestCluster)).rejects.toThrow(/the file that opens it/));
}
