/**
 * A restored machine must assign revisions that the lost cluster cannot have used, and must report old watch positions
 * as lost.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { StateMachine } from '../../../src/api/state-machine.ts';
import { withoutPast } from '../../../src/backup/rewritten-image.ts';
import { KvSidecar } from '../../../src/machine/hosting/sidecar.ts';
import { AUDIT_HEADER_BYTES, AuditMachine } from '../../../src/machine/kv/audit.ts';
import { KvMachine } from '../../../src/machine/kv/machine.ts';
import { Applier } from '../../../src/replica/apply/applier.ts';
import { SessionTable } from '../../../src/replica/apply/session-table.ts';
import { readHistory } from '../../../src/wire/kv/decode.ts';
import { encodeHistory, encodeUpgrade } from '../../../src/wire/kv/encode.ts';
import { KV_VERSION_LATEST, sidecarPrefix } from '../../../src/wire/kv/layout.ts';
import { KV_NOT_FOUND, KV_OK, kv } from '../../../src/wire/kv/single-key.ts';
import { CounterMachine } from '../../support/counter.ts';
import { COUNTER_MACHINE } from '../../support/counter-path.ts';
import { MachineCalls } from '../../support/machine-calls.ts';
import { runSteps } from '../../support/run-steps.ts';

const CLOCK = 2 ** 50;
const imageOf = (machine: StateMachine): Uint8Array[] => Array.from(machine.snapshot(), (chunk) => chunk.slice());

/** Rewrites a machine's chunks as the end of a shard's image without sessions. */
function bumpRevisions(name: string, chunks: Uint8Array[], least?: number): Uint8Array[] {
  const [head, sessions] = { [Symbol.iterator]: () => new Applier(new KvMachine(), new SessionTable()).image() };
  return Array.from(withoutPast([head, sessions, ...chunks].values(), name, least), (chunk) => chunk.slice()).slice(2);
}

/** Each entry has a name, a machine, and the prefix of its kv commands and queries. */
const MACHINES: [name: string, make: () => StateMachine, before: Uint8Array, beforeQuery: Uint8Array][] = [
  ['kv', () => new KvMachine(), new Uint8Array(), new Uint8Array()],
  ['audit', () => new AuditMachine(), new Uint8Array(AUDIT_HEADER_BYTES), new Uint8Array()],
  ['./own.js', () => new KvSidecar(new CounterMachine()), sidecarPrefix(), sidecarPrefix()],
];

const test = suite('backup/rewritten-image');

for (const [name, make, before, beforeQuery] of MACHINES) {
  for (let version = 1; version <= KV_VERSION_LATEST; version++) {
    const isUpgraded = version > 1;
    test(`${name}, kv version ${version}: a bump keeps the keys, raises the revision and drops the history`, () => {
      const old = make();
      const calls = new MachineCalls(old);
      const apply = (to: MachineCalls, command: Uint8Array) => to.apply(Uint8Array.of(...before, ...command));
      const query = (to: MachineCalls, asked: Uint8Array) => to.query(Uint8Array.of(...beforeQuery, ...asked));
      if (isUpgraded) apply(calls, encodeUpgrade(version));
      for (let n = 0; n < 300; n++) apply(calls, kv.put(`key-${n}`, new Uint8Array(1000).fill(n)));
      const restored = make();
      runSteps(restored.restore(bumpRevisions(name, imageOf(old), CLOCK)));
      const late = new MachineCalls(restored);
      assert.equal(query(late, kv.get('key-7')), query(calls, kv.get('key-7')));
      assert.is(kv.decodeReply(apply(late, kv.put('key-7', 'x'))).revision, CLOCK + 1);
      if (!isUpgraded) return;
      assert.is(readHistory(query(late, encodeHistory(4000))).status, KV_NOT_FOUND);
      const since = readHistory(query(late, encodeHistory(CLOCK)));
      assert.equal([since.status, since.changes.length], [KV_OK, 1]);
    });
  }
}

test('a store keeps its kv version, so that a log can be replayed on a backup', () => {
  for (const least of [undefined, CLOCK]) {
    for (let version = 1; version <= KV_VERSION_LATEST; version++) {
      const [old, restored] = [new KvMachine(), new KvMachine()];
      if (version > 1) new MachineCalls(old).apply(encodeUpgrade(version));
      runSteps(restored.restore(bumpRevisions('kv', imageOf(old), least)));
      assert.equal([restored.records.version, restored.records.history !== undefined], [version, version > 1]);
    }
  }
});

test('a requested revision is a lower bound', () => {
  const restored = new KvMachine();
  runSteps(restored.restore(bumpRevisions('kv', imageOf(new KvMachine()), 2 ** 50)));
  assert.is(kv.decodeReply(new MachineCalls(restored).apply(kv.put('a', 'x'))).revision, 2 ** 50 + 1);
});

test('repeated restores do not push the revision ahead of the clock', () => {
  let machine = new KvMachine();
  for (const clock of [2 ** 50, 2 ** 50 + 1000, 2 ** 50 + 2000]) {
    const image = imageOf(machine);
    machine = new KvMachine();
    runSteps(machine.restore(bumpRevisions('kv', image, clock)));
    assert.is(kv.decodeReply(new MachineCalls(machine).apply(kv.put('a', 'x'))).revision, clock + 1);
  }
});

test('a clock that is behind the stored revision is rejected, because the next restore could repeat tokens', () => {
  const machine = new KvMachine();
  runSteps(machine.restore(bumpRevisions('kv', imageOf(new KvMachine()), CLOCK)));
  assert.throws(() => bumpRevisions('kv', imageOf(machine), CLOCK), /revision 1125899906842624.*--min-revision/);
});

test('a machine without kv state keeps its own state, and its first revision is raised too', () => {
  const machine = new KvSidecar(new CounterMachine());
  const count = new MachineCalls(machine).apply(Uint8Array.of(7, 0, 0, 0, 0, 0, 0, 0));
  const restored = new KvSidecar(new CounterMachine());
  runSteps(restored.restore(bumpRevisions(COUNTER_MACHINE, imageOf(machine), CLOCK)));
  const calls = new MachineCalls(restored);
  assert.equal(calls.apply(new Uint8Array(8)), count);
  assert.is(kv.decodeReply(calls.apply(Uint8Array.of(...sidecarPrefix(), ...kv.put('a', 'x')))).revision, CLOCK + 1);
});

test.run();
