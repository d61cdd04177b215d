/** The checks that without-temporal.test.ts runs in a process without the global `Temporal`. Its argument is a folder. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readTemporal, writeTemporal } from '../../../src/api/temporal.ts';
import { temporal } from '../../../src/api/temporal-classes.ts';
import { announcedFingerprint } from '../../../src/coordinator/rollout/likeness.ts';
import { openCluster, structured } from '../../../src/index.ts';
import { BorrowedSources } from '../../../src/machine/environment/determinism.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine is given by its path
type Any = any;

/** What a build with `Temporal` stores, and how it prints that value. */
const STORED = {
  'Instant -1': '1969-12-31T23:59:59.999999999Z',
  'ZonedDateTime 1824942600000000000 Europe/Berlin japanese': '2027-10-31T02:30:00+02:00[Europe/Berlin][u-ca=japanese]',
  'ZonedDateTime 0 Asia/Calcutta iso8601': '1970-01-01T05:30:00+05:30[Asia/Calcutta]',
  'ZonedDateTime 0 -03:30 iso8601': '1969-12-31T20:30:00-03:30[-03:30]',
  'Duration -1 0 0 0 0 0 0 -1500 0 -1e+21': '-P1YT1000000000001.5S',
  'PlainDate -012027-03-01[u-ca=gregory]': '-012027-03-01[u-ca=gregory]',
  'PlainTime 23:59:59.999999999': '23:59:59.999999999',
  'PlainDateTime 2027-03-01T09:30:00.000000001[u-ca=hebrew]': '2027-03-01T09:30:00.000000001[u-ca=hebrew]',
  'PlainYearMonth 2020-05-15[u-ca=iso8601]': '2020-05',
  'PlainMonthDay 1972-02-29[u-ca=iso8601]': '02-29',
};
const TIME = { hour: 'numeric', minute: 'numeric', hourCycle: 'h23' } as const;

function keepsValues(): void {
  for (const [stored, text] of Object.entries(STORED)) {
    const value = structured.decode(structured.encode(readTemporal(stored)));
    assert.deepEqual([writeTemporal(value), String(value)], [stored, text]);
  }
}

/** A test cluster borrows the application's thread, and each cluster may have another zone. */
function followsZones(): void {
  const local = () => [(readTemporal('Instant 0') as Any).toLocaleString('en-GB', TIME), temporal().Now.timeZoneId()];
  assert.deepEqual(new BorrowedSources('Asia/Tokyo').during(local), ['09:00', 'Asia/Tokyo']);
  assert.deepEqual(new BorrowedSources('Asia/Kabul').during(local), ['04:30', 'Asia/Kabul']);
  assert.deepEqual(local(), ['19:00', 'America/Lima']);
}

async function reopens(root: string): Promise<void> {
  const machine = join(root, 'machine.mjs');
  writeFileSync(
    machine,
    `import { defineMachine, structured } from '${new URL('../../../src/index.js', import.meta.url)}';
    export default defineMachine({
      codec: structured,
      init: () => ({}),
      apply(state, at) { state.at = at.add({ hours: 1 }); },
      query: ({ at }) => [at, at.toLocaleString('en-GB', ${JSON.stringify(TIME)}), typeof Temporal],
    });`,
  );
  for (const zone of ['Asia/Tokyo', 'America/Lima']) {
    process.env['TZ'] = zone;
    await using cluster: Any = await openCluster({ directory: join(root, 'data'), machine, replicas: 1, shards: 1 });
    if (zone === 'Asia/Tokyo') await cluster.propose('a', readTemporal('Instant 0'));
    const answer = await cluster.read('a', null);
    assert.deepEqual(answer.map(String), ['1970-01-01T01:00:00Z', '10:00', typeof globalThis.Temporal]);
  }
}

const [root, order] = process.argv.slice(2);
const before = globalThis.Temporal;
process.env['TZ'] = 'America/Lima';
for (const check of order === 'zones first' ? [followsZones, keepsValues] : [keepsValues, followsZones]) check();
if (order === 'zones first') await reopens(root);
assert.equal(globalThis.Temporal, before);
// An application's own polyfill does not reach the workers.
globalThis.Temporal = temporal();
const { fingerprint } = announcedFingerprint({ code: { url: 'file:///m.js', hashes: {}, identity: '' } } as Any);
console.log(typeof before, fingerprint);
