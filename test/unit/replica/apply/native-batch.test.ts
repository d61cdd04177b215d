/**
 * Compares passing a whole value to a native machine with applying it record by record. The tests are skipped without
 * the addon.
 */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { StateMachine } from '../../../../src/api/state-machine.ts';
import { KvSidecar } from '../../../../src/machine/hosting/sidecar.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { sidecarPrefix } from '../../../../src/machine/kv/protocol/layout.ts';
import { kv } from '../../../../src/machine/kv/protocol/single-key.ts';
import { nativeOpener } from '../../../../src/machine/native-machine.ts';
import { loadNative } from '../../../../src/platform/addon/binding.ts';
import { Applier, MachineFailure } from '../../../../src/replica/apply/applier.ts';
import { SessionTable } from '../../../../src/replica/apply/session-table.ts';
import { BatchWriter } from '../../../support/batch-writer.ts';
import { hosted } from '../../../support/hosted.ts';

const test = suite('replica/apply/native-batch');
const { binding } = loadNative('auto');

function makeNative(): StateMachine {
  const machine = nativeOpener(binding, 0, 0)('kv');
  assert.not.type(machine, 'string');
  return machine as StateMachine;
}

class Replica {
  readonly sessions = new SessionTable();
  readonly applier: Applier;
  #slot = 0;

  constructor(machine: StateMachine) {
    this.applier = new Applier(hosted(machine), this.sessions);
    this.apply(new BatchWriter().begin(0).openSession(1, 0).openSession(2, 0).openSession(3, 0));
  }

  apply({ bytes, words, offset, length }: BatchWriter): void {
    this.applier.applyValue(bytes, words, offset, length, this.#slot++);
  }

  /** Returns the replicated state: log time, digest, command count, sessions with their replies, and the machine. */
  image(): string {
    const image = this.applier.image();
    const chunks: Buffer[] = [];
    for (let next = image.next(); next.done !== true; next = image.next()) chunks.push(Buffer.from(next.value));
    return Buffer.concat(chunks).toString('base64');
  }
}

const put = (name: string, bytes = 5): Uint8Array => kv.put(name, new Uint8Array(bytes).fill(7));

type Write = (value: BatchWriter, sessions: readonly number[]) => BatchWriter;

/**
 * Asserts that both paths reach the same state, and returns the number of commands applied. `host` wraps both machines.
 */
function compare(write: Write, host = (machine: StateMachine): StateMachine => machine): number {
  const [native, portable] = [new Replica(host(makeNative())), new Replica(host(new KvMachine()))];
  const ids = [1, 2, 3].map((nonce) => native.sessions.findByNonce(nonce, 0));
  for (const replica of [native, portable]) replica.apply(write(new BatchWriter().begin(1), ids));
  assert.is(native.applier.digest, portable.applier.digest);
  assert.is(native.image(), portable.image());
  return native.applier.commands;
}

const run = binding === undefined ? test.skip : test;

run('commands of several sessions, with padding between them, are applied and remembered in their order', () => {
  const applied = compare((value, ids) => {
    for (let number = 1; number <= 100; number++) {
      for (const id of ids.slice(number % 3))
        value.padding(8 * (1 + (number % 4))).command(id, number, put(`${number}`));
    }
    return value;
  });
  assert.ok(applied > 100);
});

run(
  'a machine with another one beside it gets its own commands at once, and the other one the rest, in their order',
  () => {
    const marked = (payload: Uint8Array): Uint8Array => Uint8Array.of(...sidecarPrefix(), ...payload);
    for (const each of [1, 2, 7, 1000]) {
      const applied = compare(
        (value, [id]) => {
          for (let number = 1; number <= 200; number++) {
            const command = put(`${number % 50}`);
            value.padding(8).command(id as number, number, number % each === 0 ? marked(command) : command);
          }
          return value;
        },
        (machine) => new KvSidecar(machine),
      );
      assert.is(applied, 200);
    }
  },
);

run('a command that has only a part of the mark is for the machine inside', () => {
  const mark = sidecarPrefix();
  const payloads = [...mark.keys()].flatMap((at) => [
    mark.slice(0, at),
    Uint8Array.of(...mark.map((byte, i) => (i === at ? byte ^ 1 : byte)), ...put('a')),
  ]);
  const applied = compare(
    (value, [id = 0]) => [...payloads, mark].reduce((all, payload, i) => all.command(id, i + 1, payload), value),
    (machine) => new KvSidecar(machine),
  );
  assert.is(applied, payloads.length + 1);
});

run('what was sent twice, comes too early or from nobody is passed over, and what follows is applied', () => {
  const applied = compare((value, [first = 0, second = 0]) =>
    value
      .command(first, 1, put('a'))
      .command(first, 1, put('b'))
      .command(first, 3, put('c'))
      .command(second, 1, put('d'))
      .command(77, 1, put('e'))
      .command(first, 2, put('f')),
  );
  assert.is(applied, 3);
});

run('a session that ends in the middle of a value takes no command behind its end', () => {
  const applied = compare((value, [first = 0, second = 0]) =>
    value.command(first, 1, put('a')).closeSession(first).command(first, 2, put('b')).command(second, 1, put('c')),
  );
  assert.is(applied, 2);
});

run('long replies, and more sessions in turn than one call takes, change nothing', () => {
  const applied = compare((value, [first = 0, second = 0]) => {
    value.command(first, 1, put('long', 40_000));
    for (let number = 2; number <= 20; number++) value.command(first, number, kv.get('long'));
    for (let number = 1; number <= 2000; number++)
      value.command(first, 20 + number, put('a')).command(second, number, put('b'));
    return value;
  });
  assert.is(applied, 4020);
});

run('a command that is cut off is damage', () => {
  const replica = new Replica(makeNative());
  const value = new BatchWriter().begin(1).command(replica.sessions.findByNonce(1, 0), 1, put('a'));
  value.words[(value.offset + 16) >> 2] = 1 << 20;
  assert.throws(
    () => replica.apply(value),
    (error: Error) => !(error instanceof MachineFailure) && /inside its batch/.test(error.message),
  );
});

test.run();
