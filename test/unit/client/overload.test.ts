/** Beyond the capacity of a shard or link, a client's calls wait in order and are refused unsent. Time is virtual. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { isUrgent } from '../../../src/api/calls.ts';
import { asOverloaded, SynodError } from '../../../src/base/errors.ts';
import { Prng } from '../../../src/base/prng.ts';
import { kv } from '../../../src/store/open.ts';
import { lock } from '../../../src/store/recipes/lock.ts';
import { type Call, plain, submit, VirtualService, withId } from '../../support/virtual-service.ts';
import { VirtualSignals } from '../../support/virtual-signals.ts';

const test = suite('client: overload');
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'ok',
    ({ code, overloaded }: SynodError) => (overloaded ? `refused ${code}` : code),
  );
const REFUSED = 'refused ERR_SYNOD_TIMEOUT';

/** Makes `count` calls every 50 ms for `ms`, and returns their outcomes. */
async function offer(service: VirtualService, count: number, ms: number, call: (n: number) => Promise<unknown>) {
  const calls: Promise<string>[] = [];
  for (let at = 0; at < ms; at += 50) {
    for (let i = 0; i < count; i++) calls.push(outcomeOf(call(calls.length)));
    await service.time.pass(50);
  }
  return service.settle(Promise.all(calls));
}

/** Checks the second half of the outcomes of 8 s, in which `capacity` calls could be served. */
function assertGoodput(outcomes: string[], capacity: number): void {
  const steady = outcomes.slice(outcomes.length / 2);
  const served = steady.filter((outcome) => outcome === 'ok').length;
  assert.equal([...new Set(steady)].sort(), ['ok', REFUSED]);
  assert.ok(served >= 0.7 * capacity, `${served} of ${capacity}`);
}

for (const [name, payload] of [
  ['with', withId],
  ['without', plain],
] as const)
  test(`at ten times the capacity, commands ${name} an id are served in order, and the refused ones are not sent`, async () => {
    await using service = new VirtualService();
    const { client } = service;
    await service.settle(submit(client, payload(0)));
    service.costMs = 20;
    const outcomes = await offer(service, 25, 8000, (n) => submit(client, payload(n), { timeout: 1000 }));
    assertGoodput(outcomes, 200);
    const sent = service.calls.map(({ n }) => n as number).filter((n) => n >= outcomes.length / 2);
    assert.equal(
      sent,
      range(outcomes.length).filter((n) => n >= outcomes.length / 2 && outcomes[n] === 'ok'),
    );
  });

for (const code of ['ERR_SYNOD_TIMEOUT', 'ERR_SYNOD_ABORTED'])
  test(`a put that ends with ${code} behind a machine's commands reports overload`, async () => {
    await using service = new VirtualService();
    const [{ client }, store, signals] = [service, kv(service.client), new VirtualSignals()];
    await service.settle(Promise.all([submit(client, withId(0)), store.put('k', '')]));
    service.costMs = 20;
    const outcomes = await offer(service, 4, 8000, (n) => {
      signals.fire();
      if (n % 4 > 0) return submit(client, withId(n));
      return store.put('k', '', code === 'ERR_SYNOD_TIMEOUT' ? { timeout: 1000 } : { signal: signals.timeout(1000) });
    });
    assert.equal([...new Set(outcomes.slice(320, 540))].sort(), ['ok', `refused ${code}`]);
  });

test('commands without an id do not pile up at a shard that is silent during one long slot', async () => {
  await using service = new VirtualService();
  const { client } = service;
  await service.settle(client.propose('k', plain(0)));
  service.intercept = () => 'silence';
  const outcomes = await offer(service, 8, 3000, (n) => client.propose('k', plain(n), { timeout: 4000 }));
  const unknown = outcomes.filter((outcome) => outcome === 'ERR_SYNOD_OUTCOME_UNKNOWN').length;
  assert.ok(unknown < outcomes.length / 4, `${unknown} of ${outcomes.length}`);
  service.intercept = () => undefined;
  const later = await offer(service, 100, 200, (n) => client.propose('k', plain(n), { timeout: 1000 }));
  assert.equal([...new Set(later)], ['ok']);
});

test('a burst behind one silent node takes one round trip, also when another node is silent later', async () => {
  await using service = new VirtualService();
  const { client, time } = service;
  await service.settle(client.propose('k', plain(0)));
  service.intercept = ({ n }) => (n === 0 ? 'silence' : undefined);
  for (const stall of ['first', 'second']) {
    void outcomeOf(client.propose('k', plain(0)));
    await time.pass(50);
    const burst = range(20).map((n) => client.propose('k', plain(n + 1)).then(() => time.nowMs));
    const endsMs = await service.settle(Promise.all(burst));
    assert.is(new Set(endsMs).size, 1, `round trips after the ${stall} stall`);
  }
});

test("neither puts nor a machine's commands starve if they overload a shard together", async () => {
  await using service = new VirtualService();
  const [{ client }, store, prng] = [service, kv(service.client), new Prng(1)];
  await service.settle(Promise.all([submit(client, withId(0)), store.put('k', '')]));
  Object.assign(service, { costMs: 20, delayMs: 60 });
  const isPut = range(960).map(() => prng.float() < 1 / 3);
  const outcomes = await offer(service, 3, 16_000, (n) =>
    isPut[n] ? store.put('k', '', { timeout: 2000 }) : submit(client, withId(n), { timeout: 2000 }),
  );
  const [puts, commands] = [true, false].map((kind) => {
    const steady = outcomes.filter((_, n) => n >= outcomes.length / 2 && isPut[n] === kind);
    return steady.filter((outcome) => outcome === 'ok').length / steady.length;
  });
  assert.ok(puts > commands / 4 && commands > puts / 4, `${puts} of the puts and ${commands} of the commands`);
});

test('quick puts behind slow commands are not refused below the capacity, even if a command is', async () => {
  await using service = new VirtualService();
  const [{ client }, store] = [service, kv(service.client)];
  await service.settle(Promise.all([submit(client, withId(0)), store.put('k', '')]));
  service.costMs = 300;
  const outcomes = await offer(service, 1, 4000, (n) => {
    if (n % 20 === 3) void outcomeOf(submit(client, withId(n), { timeout: 100 }));
    return n % 10 === 0 ? submit(client, withId(n)) : store.put('k', '', { timeout: 500 });
  });
  assert.equal([...new Set(outcomes)], ['ok']);
});

test('puts that wait behind several slow commands are not refused while no command is', async () => {
  await using service = new VirtualService();
  const [{ client }, store] = [service, kv(service.client)];
  await service.settle(Promise.all([submit(client, withId(0)), store.put('k', '')]));
  service.costMs = 300;
  const calls = range(4).flatMap((n) => [submit(client, withId(n)), store.put('k', '', { timeout: 1700 })]);
  assert.equal([...new Set(await service.settle(Promise.all(calls.map(outcomeOf))))], ['ok']);
});

test('at the onset of overload, only one group of commands is far too large', async () => {
  await using service = new VirtualService();
  const { client, time } = service;
  await service.settle(submit(client, withId(0)));
  service.costMs = 20;
  const endsMs: number[] = [];
  await offer(service, 10, 4000, (n) => submit(client, withId(n)).then(() => endsMs.push(time.nowMs)));
  const longGapsMs = endsMs.map((ms, i) => ms - endsMs[i - 1]).filter((ms) => ms > 2000);
  assert.ok(longGapsMs.length <= 1, `${longGapsMs}`);
});

test('at twice the capacity, queries are served or refused unsent', async () => {
  await using service = new VirtualService();
  const { client } = service;
  await service.settle(client.read('k', plain(0)));
  service.costMs = 10;
  assertGoodput(await offer(service, 10, 8000, (n) => client.read('k', plain(n), { timeout: 1000 })), 400);
});

test('at twice the capacity of a link, puts are served or refused unsent', async () => {
  await using service = new VirtualService();
  const store = kv(service.client);
  await service.settle(store.put('k', ''));
  service.uplink.bytesPerMs = 200;
  assertGoodput(await offer(service, 2, 8000, () => store.put('k', 'x'.repeat(10_000), { timeout: 1000 })), 80);
});

for (const kind of ['propose', 'read'] as const)
  for (const [ms, patientEach, least] of [
    [500, 1e9, 0.6],
    [2000, 1e9, 0.8],
    [2000, 50, 0.5],
    [500, 50, 0.5],
  ])
    test(`calls of ${kind} with signals of ${ms} ms get ${least} of the capacity, and those with a timeout are spared`, async () => {
      await using service = new VirtualService();
      const [{ client }, signals] = [service, new VirtualSignals()];
      await service.settle(client[kind]('k', plain(0)));
      service.costMs = 20;
      const outcomes = await offer(service, 5, 16_000, (n) => {
        signals.fire();
        const options =
          n % patientEach === 0
            ? { signal: new AbortController().signal, timeout: 10_000 }
            : { signal: signals.timeout(ms) };
        return client[kind]('k', plain(n), options);
      });
      const served = outcomes.slice(800, 1400).filter((outcome) => outcome === 'ok').length;
      assert.ok(served >= 300 * least, `${served} of 300`);
      assert.ok(outcomes.every((outcome, n) => n % patientEach !== 0 || outcome === 'ok'));
    });

for (const kind of ['propose', 'read'] as const)
  for (const [where, delayMs, stallMs] of [
    ['at a distance', 180, 0],
    ['in a stall', 40, 700],
  ] as const)
    test(`signals that time out ${where} cause no refusal of other calls of ${kind}`, async () => {
      await using service = new VirtualService();
      const [{ client }, signals] = [service, new VirtualSignals()];
      service.delayMs = delayMs;
      await service.settle(client[kind]('k', plain(0)));
      service.intercept = ({ n }) => void Object.assign(service, { costMs: n === 41 ? stallMs : 20 });
      const isHasty = (n: number) => n % 7 === 0;
      const outcomes = await offer(service, 1, 8000, (n) => {
        signals.fire();
        return client[kind]('k', plain(n), { signal: signals.timeout(isHasty(n) ? 20 * (n % 23) : 30_000) });
      });
      assert.equal([...new Set(outcomes.filter((_, n) => !isHasty(n)))], ['ok']);
      assert.ok(outcomes.some((outcome) => outcome !== 'ok'));
    });

test('a guessed deadline ends with the overload, although calls still wait for each other', async () => {
  await using service = new VirtualService();
  const [{ client }, signals] = [service, new VirtualSignals()];
  service.delayMs = 180;
  await service.settle(client.propose('k', plain(0)));
  service.costMs = 20;
  const outcomes = await offer(service, 5, 10_000, async (n) => {
    signals.fire();
    if (n < 400) return client.propose('k', plain(n), { signal: signals.timeout(700) });
    return n % 10 < 3 && client.propose('k', plain(n), { signal: signals.timeout(30_000) });
  });
  assert.ok(outcomes.includes(REFUSED));
  assert.equal([...new Set(outcomes.slice(700))], ['ok']);
});

test('a guessed deadline ends with the overload, although calls still arrive in bursts', async () => {
  await using service = new VirtualService();
  const [{ client }, signals] = [service, new VirtualSignals()];
  service.delayMs = 20;
  await service.settle(client.propose('k', plain(0)));
  service.costMs = 20;
  // Each burst of 18 calls needs 360 of its 500 ms. In the first 3 s, the bursts are three times as large.
  const outcomes = await offer(service, 54, 10_000, async (n) => {
    signals.fire();
    const isOverload = n < 6 * 540;
    if (n % 540 >= (isOverload ? 54 : 18)) return;
    return client.propose('k', plain(n), { signal: signals.timeout(isOverload ? 300 : 30_000) });
  });
  assert.ok(outcomes.includes(REFUSED));
  assert.equal([...new Set(outcomes.slice(12 * 540))], ['ok']);
});

test('after an outage, a steady stream of reads with signals is served again', async () => {
  await using service = new VirtualService();
  const [{ client }, signals] = [service, new VirtualSignals()];
  service.delayMs = 60;
  await service.settle(client.read('k', plain(0)));
  service.intercept = () => (service.time.nowMs < 3000 ? 'silence' : undefined);
  const outcomes = await offer(service, 5, 8000, (n) => {
    signals.fire();
    return client.read('k', plain(n), { signal: signals.timeout(1000) });
  });
  assert.equal([...new Set(outcomes.slice(-200))], ['ok']);
});

test('a read whose timeout is too short for the route delays no other read', async () => {
  await using service = new VirtualService();
  const { client } = service;
  service.delayMs = 200;
  await service.settle(client.read('k', plain(0)));
  const outcomes = await offer(service, 1, 1000, (n) => client.read('k', plain(n), { timeout: n === 0 ? 100 : 300 }));
  assert.equal([...new Set(outcomes.slice(1))], ['ok']);
});

test('commands with different timeouts do not pile up at a shard that others keep busy', async () => {
  await using service = new VirtualService();
  const { client } = service;
  await service.settle(submit(client, withId(0)));
  service.delayMs = 130;
  const outcomes = await offer(service, 1, 5000, (n) =>
    submit(client, withId(n), { timeout: n % 2 === 0 ? 1500 : 10_000 }),
  );
  assert.equal([...new Set(outcomes)], ['ok']);
});

for (const [pauseMs, delayMs, timeout] of [
  [0, 0, 300],
  [5000, 150, 900],
])
  test(`cheap commands with a short timeout are all answered ${pauseMs} ms after an overload`, async () => {
    await using service = new VirtualService();
    const { client } = service;
    service.delayMs = delayMs;
    await service.settle(submit(client, withId(0)));
    service.costMs = 100;
    for (let i = 0; i < 4; i++) await offer(service, 4, 50, (n) => submit(client, withId(n)));
    await service.time.pass(pauseMs);
    service.costMs = 0;
    // Different timeouts put the calls into batches that wait for each other.
    assert.equal(await offer(service, 2, 50, (n) => submit(client, withId(n), { timeout: timeout + n })), ['ok', 'ok']);
  });

test('a first burst of large values at a distance takes one round trip', async () => {
  await using service = new VirtualService();
  const store = kv(service.client);
  service.delayMs = 200;
  await service.settle(store.put('k', ''));
  const outcomes = await offer(service, 30, 50, () => store.put('k', 'x'.repeat(20_000), { timeout: 350 }));
  assert.equal([...new Set(outcomes)], ['ok']);
});

test('a call that waits into an outage is not said to be refused because of overload', async () => {
  await using service = new VirtualService();
  const { client } = service;
  await service.settle(submit(client, withId(0)));
  service.delayMs = 20;
  service.intercept = ({ n }) => (n === 1 ? undefined : 'silence');
  const calls: Promise<unknown>[] = [];
  // Each call is made while the one before it is on its way.
  for (const [command, timeout] of [
    [plain(1), 10_000],
    [withId(2), 10_000],
    [plain(3), 3000],
  ] as const) {
    calls.push(submit(client, command, { timeout }));
    await service.time.pass(30);
  }
  assert.is((await service.settle(Promise.all(calls.map(outcomeOf))))[2], 'ERR_SYNOD_TIMEOUT');
});

test('reads of large values recover from the backlog that their first window has left in a link', async () => {
  await using service = new VirtualService();
  const store = kv(service.client);
  await service.settle(store.put('k', 'x'.repeat(20_000)));
  const get = () => store.get('k', { timeout: 1000 });
  await service.settle(get());
  service.downlink.bytesPerMs = 200;
  const served = (await offer(service, 2, 8000, get)).slice(160).filter((outcome) => outcome === 'ok').length;
  assert.ok(served >= 28, `${served} of 40`);
});

test('after reads have missed their deadline, fewer follow them into the link', async () => {
  await using service = new VirtualService();
  const { client, calls } = service;
  await service.settle(client.read('k', plain(0)));
  service.downlink.bytesPerMs = 0;
  await offer(service, 1, 3000, (n) => client.read('k', plain(n), { timeout: 500 }));
  assert.ok(new Set(calls.map(({ n }) => n)).size < 30);
});

test('a burst that fits its timeout completes whole, and a first burst of cheap commands is one request', async () => {
  await using service = new VirtualService();
  const { client, servers } = service;
  const burst = (count: number) => service.settle(Promise.all(range(count).map((n) => submit(client, withId(n)))));
  await service.settle(client.read('k', plain(0)));
  const { requests } = servers[0];
  await burst(200);
  assert.ok(servers[0].requests <= requests + 2, 'the run, and a look for the leader');
  service.costMs = 8;
  await burst(1000);
});

test('under load, a command does not get the much later deadline of its neighbor', async () => {
  await using service = new VirtualService();
  const { client } = service;
  const propose = (n: number, timeout: number) => submit(client, withId(n), { timeout });
  await service.settle(propose(0, 9000));
  service.costMs = 150;
  for (let i = 0; i < 2; i++) await service.settle(propose(0, 9000));
  await service.settle(Promise.all([propose(0, 9000), propose(1, 2000), propose(2, 60_000)]));
  assert.ok(service.calls.some(({ n, options }) => n === 1 && (options.timeout as number) < 2000));
});

test('a shard that has become slower to answer keeps its throughput', async () => {
  await using service = new VirtualService();
  const { client } = service;
  await service.settle(submit(client, withId(0)));
  service.delayMs = 300;
  const outcomes = await offer(service, 10, 4000, (n) => submit(client, withId(n), { timeout: 1000 }));
  assert.equal([...new Set(outcomes)], ['ok']);
});

test('one slow answer, as in a failover, refuses no call that waited behind it', async () => {
  await using service = new VirtualService();
  const { client } = service;
  await service.settle(submit(client, withId(0)));
  service.intercept = ({ n }) => void Object.assign(service, { delayMs: n === 1 ? 350 : 0 });
  const calls = [1, 2].map((n) => outcomeOf(submit(client, withId(n), { timeout: 700 - 100 * n })));
  assert.equal(await service.settle(Promise.all(calls)), ['ok', 'ok']);
});

test('after an outage, a steady stream of commands is served again', async () => {
  await using service = new VirtualService();
  const { client } = service;
  await service.settle(submit(client, withId(0)));
  service.delayMs = 60;
  service.intercept = () => (service.time.nowMs < 2000 ? 'silence' : undefined);
  const outcomes = await offer(service, 5, 6000, (n) => submit(client, withId(n), { timeout: 1000 }));
  assert.equal([...new Set(outcomes.slice(-200))], ['ok']);
});

test('a call that waits during an outage is not said to be refused because of overload', async () => {
  await using service = new VirtualService();
  const { client } = service;
  await service.settle(submit(client, withId(0)));
  await service.time.pass(10);
  service.intercept = () => 'silence';
  const calls = [2000, 1000].map((timeout) => outcomeOf(submit(client, withId(1), { timeout })));
  assert.equal(await service.settle(Promise.all(calls)), ['ERR_SYNOD_OUTCOME_UNKNOWN', 'ERR_SYNOD_TIMEOUT']);
});

test("a node's refusal for overload ends the call, whereas its other timeouts lead to the next node", async () => {
  for (const [error, expected] of [
    [asOverloaded(new SynodError('ERR_SYNOD_TIMEOUT', 'Any words.')), REFUSED],
    [new SynodError('ERR_SYNOD_TIMEOUT', 'No replica took it.'), 'ok'],
  ] as const) {
    await using service = new VirtualService();
    const { client } = service;
    service.intercept = ({ node }) => (node === 1 ? error : undefined);
    const calls = [submit(client, withId(0)), client.read('k', plain(0))].map(outcomeOf);
    assert.equal(await service.settle(Promise.all(calls)), [expected, expected]);
  }
});

test("a renewal overtakes its holder's waiting commands, and is the only call that the node treats as urgent", async () => {
  await using service = new VirtualService();
  const { client, calls } = service;
  const held = await service.settle(lock(client, 'mine', { ttlMs: 2400 }));
  await service.settle(kv(client).put('k', ''));
  await service.settle(kv(client).touch('k', { ttlMs: 60_000 }));
  assert.not.ok(calls.some(({ options }) => isUrgent(options)));
  service.costMs = 2;
  await service.settle(Promise.all(range(3000).map((n) => submit(client, withId(n)))));
  assert.not.ok(held.signal.aborted);
  assert.ok(calls.some(({ options }) => isUrgent(options)));
  assert.ok(calls.every(({ n, options }) => n === undefined || !isUrgent(options)));
  await service.settle(held.release());
});

test('a leased key whose write has waited behind a burst is renewed', async () => {
  await using service = new VirtualService();
  const { client } = service;
  const store = kv(client);
  const lease = await service.settle(store.lease({ ttlMs: 1800 }));
  service.costMs = 2;
  await service.settle(
    Promise.all([...range(1500).map((n) => submit(client, withId(n))), store.put('k', 'v', { lease })]),
  );
  await service.time.pass(4000);
  assert.is((await service.settle(store.get('k')))?.value, 'v');
  await service.settle(lease.release());
});

test('a release deletes a leased key whose write is still waiting behind a burst', async () => {
  await using service = new VirtualService();
  const { client } = service;
  const store = kv(client);
  const lease = await service.settle(store.lease({ ttlMs: 1800 }));
  service.costMs = 2;
  const calls = [...range(1500).map((n) => submit(client, withId(n))), store.put('k', 'v', { lease })];
  await service.time.pass(2600);
  await service.settle(Promise.all([...calls, lease.release()]));
  assert.is(await service.settle(store.get('k')), undefined);
});

test("a renewal leaves a silent node soon, although the client's other calls have been slow", async () => {
  await using service = new VirtualService();
  const { client } = service;
  service.costMs = 900;
  for (let i = 0; i < 16; i++) await service.settle(client.read('k', plain(0)));
  const held = await service.settle(lock(client, 'mine', { ttlMs: 1800 }));
  const { node: used } = service.calls.at(-1) as Call;
  service.intercept = ({ node }) => (node === used ? 'silence' : undefined);
  await service.time.pass(2500);
  assert.not.ok(held.signal.aborted);
  await service.settle(held.release());
});

test.run();
