/** Name lookups against a scripted name server, in virtual time. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { FRESH_WAIT_MS, LookupQueue, NameCache, type Resolution } from '../../../../src/api/net/name-lookup.ts';
import { VirtualTimers } from '../../../support/virtual-timers.ts';

const test = suite('api/net/name-lookup');

/** `records` maps a name to its address or error code, and to the duration of its lookup. */
function openResolver(records: Record<string, [answer: string, ms: number]>) {
  const inFlight: string[] = [];
  const seen = { mostInFlight: 0, lookups: [] as string[], reports: [] as string[] };
  const queue = new LookupQueue(async (host): Promise<Resolution> => {
    const [answer, ms] = records[host];
    seen.lookups.push(host);
    seen.mostInFlight = Math.max(seen.mostInFlight, inFlight.push(host));
    // reason: this is the duration of the lookup, in virtual time.
    await new Promise((resolve) => setTimeout(resolve, ms));
    inFlight.splice(inFlight.indexOf(host), 1);
    return answer.startsWith('E') ? { addresses: [], error: answer } : { addresses: [{ address: answer, family: 4 }] };
  });
  queue.listeners.add((host, problem) => seen.reports.push(`${host} ${problem}`));
  const cache = new NameCache(queue.lookUp);
  /** Returns a function that gives the answer, or undefined while there is none. */
  const ask = (host: string): (() => string | undefined) => {
    let answer: string | undefined;
    void cache.resolve(host).then(({ addresses, error }) => {
      answer = error ?? addresses[0].address;
    });
    return () => answer;
  };
  return { ask, seen };
}

test("callers share a name's first lookup, and wait for it however long it takes", async () => {
  using time = new VirtualTimers();
  const { ask, seen } = openResolver({ a: ['127.0.0.1', 20_000] });
  const first = ask('a');
  await time.pass(19_000);
  const second = ask('a');
  assert.is(first(), undefined);
  await time.pass(1000);
  assert.equal([first(), second(), seen.lookups], ['127.0.0.1', '127.0.0.1', ['a']]);
  assert.equal(seen.reports, ['a takes more than 1000 ms']);
});

test('a quick lookup gives the new address at once, and a slow one the last address meanwhile', async () => {
  using time = new VirtualTimers();
  const records: Parameters<typeof openResolver>[0] = {};
  const { ask } = openResolver(records);
  const steps: [record: [string, number], expected: string][] = [
    [['127.0.0.1', 5], '127.0.0.1'],
    [['127.0.0.2', 5], '127.0.0.2'],
    [['127.0.0.3', 6000], '127.0.0.2'],
    [['EAI_AGAIN', 6000], '127.0.0.3'],
    [['EAI_AGAIN', 5], '127.0.0.3'],
    [['ENOTFOUND', 5], 'ENOTFOUND'],
    [['127.0.0.4', 6000], 'ENOTFOUND'],
    [['127.0.0.4', 6000], '127.0.0.4'],
  ];
  for (const [record, expected] of steps) {
    records['a'] = record;
    const answer = ask('a');
    await time.pass(FRESH_WAIT_MS);
    assert.is(answer(), expected, String(record));
    await time.pass(6000);
  }
});

test('slow names take turns, and do not delay a healthy one', async () => {
  using time = new VirtualTimers();
  const dead = ['a', 'b', 'c'];
  const { ask, seen } = openResolver({
    ...Object.fromEntries(dead.map((name) => [name, ['EAI_AGAIN', 5000]])),
    healthy: ['127.0.0.1', 5],
  });
  for (const name of dead) ask(name);
  await time.pass(5000);
  Object.assign(seen, { mostInFlight: 0, lookups: [] });
  for (let second = 0; second < 29; second++) {
    for (const name of dead) ask(name);
    const healthy = ask('healthy');
    await time.pass(5);
    assert.is(healthy(), '127.0.0.1');
    await time.pass(995);
  }
  assert.is(seen.mostInFlight, 2);
  assert.is(seen.lookups.filter((name) => name !== 'healthy').join(''), 'abcabc');
});

test('a blocked thread does not take its own delay for that of the name server', async () => {
  using time = new VirtualTimers();
  const { ask, seen } = openResolver({ a: ['127.0.0.1', 5] });
  ask('a');
  time.block(5000);
  await time.pass(5000);
  assert.equal(seen.reports, []);
});

test.run();
