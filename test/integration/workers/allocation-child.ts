/**
 * `allocation-child.js GOAL` applies batches as a worker does, and prints the heap bytes per command of each load. It
 * repeats a load until the compiler has brought that below GOAL, or gives up.
 */
import { LATEST_LEVEL } from '../../../src/base/rules.ts';
import { AUDIT_HEADER_BYTES, AuditMachine } from '../../../src/machine/kv/audit.ts';
import { KvMachine } from '../../../src/machine/kv/machine.ts';
import { HeapMeter } from '../../../src/platform/allocation-meter.ts';
import { Applier } from '../../../src/replica/apply/applier.ts';
import { SessionTable } from '../../../src/replica/apply/session-table.ts';
import { calendar, encodeAtomic, item } from '../../../src/wire/kv/encode.ts';
import { leaseKey } from '../../../src/wire/kv/reserved-keys.ts';
import { kv } from '../../../src/wire/kv/single-key.ts';
import { BatchWriter } from '../../support/batch-writer.ts';

const [COMMANDS, BATCHES, ROUNDS] = [5000, 2, 40];
const LEASE = 2 ** 40;
const bytes = (text: string): Uint8Array => Buffer.from(text);
const SINGLE = [kv.put('a', 'value'), kv.get('a'), kv.increment('n', 1), kv.get('none')].map((one) => one.slice());
const ATOMIC = [encodeAtomic([], [item.put(bytes('a'), bytes('value')), item.get(bytes('a'))])];

/** The keys that the store holds beside those of the commands. None of them is due. */
const STORED = {
  'no expiry': [],
  'a TTL': [item.put(bytes('ttl'), bytes(''), 2 ** 40)],
  'a date': [item.put(bytes('date'), bytes(''), calendar(2 ** 45))],
  'a lease': [item.put(leaseKey(LEASE), bytes(''), 2 ** 40), item.put(bytes('leased'), bytes(''), -LEASE)],
};

function measure(isAudited: boolean, first: Uint8Array, commands: Uint8Array[]): number {
  const sessions = new SessionTable();
  const machine = isAudited ? new AuditMachine() : new KvMachine();
  const applier = new Applier(machine, sessions);
  applier.version.rules = LATEST_LEVEL;
  const header = new Uint8Array(isAudited ? AUDIT_HEADER_BYTES : 0);
  const [setup, ...payloads] = [first, ...commands].map((command) => Uint8Array.of(...header, ...command));
  let [slot, number, fewest] = [0, 1, Number.POSITIVE_INFINITY];
  const apply = ({ bytes, words, offset, length }: BatchWriter): unknown =>
    applier.applyValue(bytes, words, offset, length, slot++);
  const batches = Array.from({ length: BATCHES }, () => new BatchWriter());
  apply(batches[0].begin(1).openSession(1, 0));
  const session = sessions.findByNonce(1, 0);
  apply(batches[0].begin(1).command(session, number++, setup));
  for (let round = 0; round < ROUNDS && fewest >= Number(process.argv[2]); round++) {
    for (const batch of batches) {
      batch.begin(2 + round);
      for (let n = 0; n < COMMANDS; n++) batch.command(session, number++, payloads[n % payloads.length]);
    }
    const meter = new HeapMeter();
    meter.start();
    batches.forEach(apply);
    fewest = Math.min(fewest, meter.stop() / (BATCHES * COMMANDS));
  }
  if (applier.commands !== number - 1) throw new Error('Not every command was applied.');
  return fewest;
}

const found: Record<string, number> = {};
for (const [stored, items] of Object.entries(STORED)) {
  const first = encodeAtomic([], items);
  found[`single keys beside ${stored}`] = measure(false, first, SINGLE);
  found[`transactions beside ${stored}`] = measure(false, first, ATOMIC);
  found[`audited commands beside ${stored}`] = measure(true, first, SINGLE);
}
console.log(JSON.stringify(found));
