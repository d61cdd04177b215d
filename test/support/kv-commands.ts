/** Generates every command of the kv machine, well-formed and damaged. */
import * as fc from 'fast-check';
import { calendar, encodeAtomic, encodeOnce, encodeUpgrade, item, leased } from '../../src/wire/kv/encode.ts';
import { IDEMPOTENT_GUARDED } from '../../src/wire/kv/layout.ts';
import { leaseKey, parkedKey } from '../../src/wire/kv/reserved-keys.ts';
import { encodeRun } from '../../src/wire/kv/run.ts';
import { kv } from '../../src/wire/kv/single-key.ts';
import { encodeIdempotent } from './encode-idempotent.ts';
import { encodePuts } from './encode-puts.ts';
import { check, operation } from './kv-steps.ts';

const key = fc.oneof(
  { weight: 6, arbitrary: fc.integer({ min: 0, max: 40 }).map((n) => `key-${n}`) },
  { weight: 1, arbitrary: fc.string({ minLength: 1, maxLength: 60 }).filter((text) => Buffer.byteLength(text) > 0) },
);
const value = fc.oneof(
  { weight: 5, arbitrary: fc.uint8Array({ maxLength: 60 }) },
  { weight: 1, arbitrary: fc.integer({ min: 0, max: 9000 }).map((length) => new Uint8Array(length).fill(length)) },
);
const number = fc.oneof(fc.integer(), fc.constantFrom(2 ** 53 - 1, -(2 ** 53) + 1, 2 ** 40, 0));

const wellFormed = fc.oneof(
  fc.tuple(key, value, fc.constantFrom(0, 0, 0, 1, 5, 30)).map(([name, bytes, ttl]) => kv.put(name, bytes, ttl)),
  key.map((name) => kv.get(name)),
  key.map((name) => kv.delete(name)),
  fc.tuple(key, fc.nat(40), value).map(([name, expected, bytes]) => kv.compareAndSwap(name, expected, bytes)),
  fc.tuple(key, number).map(([name, delta]) => kv.increment(name, delta)),
);

const atomic = fc
  .tuple(
    fc.array(check, { maxLength: 2 }),
    fc.array(operation, { maxLength: 5 }),
    fc.array(operation, { maxLength: 2 }),
  )
  .map(([checks, operations, others]) => encodeAtomic(checks, operations, others));

/** There are few ids, so that some commands arrive twice. */
const once = fc
  .tuple(fc.nat(5), fc.constantFrom(1, 30, 1000), fc.oneof(wellFormed, atomic))
  .map(([id, keptMs, inner]) => encodeOnce(new Uint8Array(16).fill(id), keptMs, inner));

/** Commands that are truncated, have one byte changed, or are random bytes. */
const damaged = fc.oneof(
  fc
    .tuple(fc.oneof(wellFormed, atomic, fc.constant(encodeUpgrade())), fc.nat(90))
    .map(([command, length]) => command.slice(0, length)),
  fc
    .tuple(fc.oneof(wellFormed, atomic, fc.constant(encodeUpgrade())), fc.nat(60), fc.nat(255))
    .map(([command, at, byte]) => {
      const copy = command.slice();
      copy[at % copy.length] = byte;
      return copy;
    }),
  fc.uint8Array({ maxLength: 40 }),
);
const command = fc.oneof(
  { weight: 12, arbitrary: wellFormed },
  { weight: 2, arbitrary: damaged },
  { weight: 3, arbitrary: atomic },
  { weight: 1, arbitrary: once },
  { weight: 1, arbitrary: fc.constant(encodeUpgrade()) },
);
export const batch = fc.record({
  commands: fc.array(command, { maxLength: 90 }),
  elapsedMs: fc.constantFrom(0, 1, 7, 40),
});

const plainKey = fc.nat(4).map((n): Uint8Array => Buffer.from(`key-${n}`));
const anyKey = fc.oneof(
  plainKey,
  plainKey,
  fc.constantFrom(leaseKey(2), leaseKey(3)),
  plainKey.map((name) => parkedKey(1, name)),
);
const end = fc.oneof(anyKey, fc.constant(new Uint8Array()));
const ttl = fc.constantFrom(0, -1, 3, 50, leased(2), leased(3), calendar(20), calendar(90));
const digits = fc
  .oneof(fc.bigInt(-(2n ** 63n) - 2n, 2n ** 63n + 2n), fc.integer(), fc.constantFrom('007', '-0', ''))
  .map((n): Uint8Array => Buffer.from(String(n)));
const latestCheck = fc.oneof(
  anyKey.map(item.present),
  fc.tuple(end, end).map(([from, to]) => item.empty(from, to)),
  digits.map((text) => item.uniform(Buffer.from('key'), text)),
  anyKey.map((name) => item.not(item.expiryIs(name, 0))),
  anyKey.map((name) => item.expiresWithin(name, 10)),
);
const QUEUE = Buffer.from('q');
const jobKey = fc
  .tuple(fc.constantFrom('wait/', 'wait/', 'wait/', 'job/', 'taken/', 'later/'), fc.constantFrom('', '1', '22', '333'))
  .map(([kind, place]): Uint8Array => Buffer.from(`q${kind}${place}`));
const jobValue = fc.oneof(
  digits,
  fc.constantFrom('{"attempt":0}', '{"attempt":99}', '}').map((text) => Buffer.from(text)),
);
const latestOperation = fc.oneof(
  { weight: 4, arbitrary: fc.tuple(anyKey, digits, ttl).map(([name, text, ms]) => item.put(name, text, ms)) },
  fc.tuple(anyKey, ttl).map(([name, ms]) => item.touch(name, ms)),
  fc.tuple(anyKey, fc.constantFrom(item.get, item.delete, item.inspect)).map(([name, make]) => make(name)),
  fc.tuple(end, end, fc.constantFrom(item.first, item.last, item.clear)).map(([from, to, make]) => make(from, to)),
  fc.tuple(latestCheck, fc.nat(2)).map(([condition, count]) => item.guard(condition, count)),
  fc.tuple(anyKey, digits, ttl).map(([name, text, ms]) => item.append(name, text, ms)),
  fc
    .tuple(anyKey, digits, fc.nat(6))
    .map(([name, text, at]) => item.stamp(name, Buffer.concat([text, Buffer.alloc(20)]), at)),
  { weight: 4, arbitrary: fc.tuple(jobKey, jobValue, ttl).map(([name, text, ms]) => item.put(name, text, ms)) },
  fc.tuple(fc.nat(3), fc.constantFrom(3, 50)).map(([count, ms]) => item.claim(QUEUE, count, ms)),
  fc
    .tuple(anyKey, fc.integer({ min: -1, max: 99 }), digits)
    .map(([name, at, text]) => item.splice(name, at, text, 110)),
  fc.tuple(anyKey, digits, ttl).map(([name, text, ms]) => item.add(name, text, ms)),
  fc
    .tuple(anyKey, anyKey, ttl, fc.constantFrom(item.copy, item.move))
    .map(([from, to, ms, make]) => make(from, to, ms)),
  fc.nat(100).map(item.clock),
);
const latestAtomic = fc
  .tuple(fc.array(latestCheck, { maxLength: 1 }), fc.array(latestOperation, { maxLength: 6 }))
  .map(([checks, operations]) => encodeAtomic(checks, operations, operations.slice(1)));
const puts = fc.array(fc.tuple(key, value), { maxLength: 4 }).map(encodePuts);
const idempotent = fc
  .tuple(fc.nat(5), fc.nat(1), fc.oneof(wellFormed, atomic, latestAtomic, puts), fc.constantFrom(0, IDEMPOTENT_GUARDED))
  .map(([id, print, inner, flags]) =>
    encodeIdempotent(new Uint8Array(16).fill(id), new Uint8Array(8).fill(print), 30, inner, flags),
  );
const run = fc
  .tuple(
    fc.nat(2),
    fc.nat(4),
    fc.nat(200),
    fc.array(fc.oneof(command, latestAtomic, idempotent, puts), { maxLength: 4 }),
  )
  .map(([slot, count, deadlineMs, inner]) =>
    encodeRun({ client: new Uint8Array(16), slot, number: count, deadlineMs, after: [0, 1, 2][deadlineMs % 5] }, inner),
  );
const latest = fc.oneof(latestAtomic, latestAtomic, latestAtomic, idempotent, run, puts);
const latestDamaged = fc
  .tuple(latest, fc.nat(200), fc.nat(255))
  .map(([bytes, at, byte]) => bytes.with(at % bytes.length, byte));
export const latestCommands = fc.array(fc.oneof(latest, latest, latest, latestDamaged, command), {
  maxLength: 40,
  size: 'max',
});
