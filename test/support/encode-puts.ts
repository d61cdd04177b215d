/** A plain encoder of the PUTS command, independent of the store's. */
import { KV_PUTS } from '../../src/wire/kv/layout.ts';

export function encodePuts(puts: readonly (readonly [string, Uint8Array | string, ttlMs?: number])[]): Uint8Array {
  const keys = puts.map(([key]) => Buffer.from(key));
  const values = puts.map(([, value]) => Buffer.from(value));
  const sizes = keys.map((key, i) => key.length | (values[i].length << 11));
  const head = Int32Array.of(KV_PUTS, puts.length, Buffer.concat(keys).length, ...sizes);
  const ttls = puts.some((put) => put[2] !== undefined) ? puts.map((put) => BigInt(put[2] ?? 0)) : [];
  const tail = new Uint8Array(BigInt64Array.from(ttls).buffer);
  return new Uint8Array(Buffer.concat([new Uint8Array(head.buffer), ...keys, ...values, tail]));
}
