/** How the applier reports log time to a machine. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { StateMachine } from '../../../../src/api/state-machine.ts';
import { Applier, MachineFailure } from '../../../../src/replica/apply/applier.ts';
import { SessionTable } from '../../../../src/replica/apply/session-table.ts';
import { BatchWriter } from '../../../support/batch-writer.ts';
import { hosted } from '../../../support/hosted.ts';

const test = suite('replica/apply/applier: time');

test('elapse is called once per batch before its commands, even for an empty batch', () => {
  const events: string[] = [];
  let applied = 0;
  const machine: StateMachine = {
    apply: () => void (applied += 1),
    query: () => {},
    snapshot: () => [],
    restore: () => {},
  };
  const sessions = new SessionTable();
  const applier = new Applier(hosted(machine), sessions);
  let slot = 0;
  const apply = ({ bytes, words, offset, length }: BatchWriter): void =>
    applier.applyValue(bytes, words, offset, length, slot++);
  apply(new BatchWriter().begin(0).openSession(1, 0));
  const id = sessions.findByNonce(1, 0);
  assert.is(applier.dueMs, Number.POSITIVE_INFINITY);
  machine.dueMs = () => 7;
  machine.elapse = (logTimeMs) => void events.push(`${logTimeMs} ms, ${applied} applied`);
  assert.is(applier.dueMs, 7);
  apply(new BatchWriter().begin(5).command(id, 1, Uint8Array.of(1)).command(id, 2, Uint8Array.of(2)));
  apply(new BatchWriter().begin(7));
  assert.equal(events, ['5 ms, 0 applied', '7 ms, 2 applied']);
  machine.elapse = () => {
    throw new Error('broken');
  };
  assert.throws(
    () => apply(new BatchWriter().begin(8)),
    (error: unknown) => error instanceof MachineFailure,
  );
});

test.run();
