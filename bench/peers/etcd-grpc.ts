/** The few calls of etcd's gRPC API that the suites `distance` and `replicated` make, so that they need nothing but the etcd server. */
import { type ClientHttp2Session, connect } from 'node:http2';

/** The fields of a protocol buffer, each with its number. */
type Fields = [field: number, value: number | string | Fields][];

const [VARINT, BYTES] = [0, 2];
/** A gRPC message begins with a flag and its length. */
const PREFIX_BYTES = 5;
/** In a comparison: its target is the revision of the key's last change. */
const MOD_REVISION = 2;

export class EtcdSession {
  readonly #session: ClientHttp2Session;

  constructor(url: string) {
    this.#session = connect(url);
  }

  async isLeader(): Promise<boolean> {
    const status = await this.#call('Maintenance/Status', []);
    return status.numbers.get(4) === status.child(1).numbers.get(2);
  }

  put(key: string, value: string): Promise<unknown> {
    return this.#call('KV/Put', pair(key, value));
  }

  /** A linearizable read. The revision of a missing key is 0. */
  async get(key: string): Promise<{ value: string; revision: number }> {
    const entry = (await this.#call('KV/Range', [[1, key]])).child(2);
    return { value: entry.text(5), revision: Number(entry.numbers.get(3) ?? 0) };
  }

  /** Reads the keys from `start` up to, but not including, `end`. */
  async range(start: string, end: string): Promise<Map<string, string>> {
    const entries = (await this.#call('KV/Range', pair(start, end))).children(2);
    return new Map(entries.map((entry) => [entry.text(1), entry.text(5)]));
  }

  /** Writes the entries if every key of `revisions` is unchanged, and returns whether it did. */
  async commit(
    entries: [key: string, value: string][],
    revisions: [key: string, revision: number][] = [],
  ): Promise<boolean> {
    const checks: Fields = revisions.map(([key, revision]) => [
      1,
      [
        [2, MOD_REVISION],
        [3, key],
        [6, revision],
      ],
    ]);
    const puts: Fields = entries.map(([key, value]) => [2, [[2, pair(key, value)]]]);
    return (await this.#call('KV/Txn', [...checks, ...puts])).numbers.get(2) === 1n;
  }

  close(): void {
    this.#session.close();
  }

  async #call(method: string, request: Fields): Promise<Message> {
    const [prefix, body] = [Buffer.alloc(PREFIX_BYTES), encode(request)];
    prefix.writeUInt32BE(body.length, 1);
    const headers = { ':method': 'POST', ':path': `/etcdserverpb.${method}`, 'content-type': 'application/grpc' };
    const stream = this.#session.request({ ...headers, te: 'trailers' });
    const metadata: Record<string, unknown> = {};
    for (const event of ['response', 'trailers']) stream.on(event, (more) => Object.assign(metadata, more));
    const chunks: Buffer[] = await stream.end(Buffer.concat([prefix, body])).toArray();
    if (metadata['grpc-status'] !== '0') throw new Error(`etcd failed ${method}: ${metadata['grpc-message']}`);
    return new Message(Buffer.concat(chunks).subarray(PREFIX_BYTES));
  }
}

const pair = (key: string, value: string): Fields => [
  [1, key],
  [2, value],
];

function encode(fields: Fields): Buffer {
  return Buffer.concat(
    fields.flatMap(([field, value]) => {
      if (typeof value === 'number') return [varints(8 * field + VARINT, value)];
      const bytes = typeof value === 'string' ? Buffer.from(value) : encode(value);
      return [varints(8 * field + BYTES, bytes.length), bytes];
    }),
  );
}

function varints(...values: number[]): Buffer {
  const bytes: number[] = [];
  for (let rest of values) {
    for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push(128 + (rest % 128));
    bytes.push(rest);
  }
  return Buffer.from(bytes);
}

/** A decoded protocol buffer. Of a repeated number, it keeps the last value. */
class Message {
  readonly numbers = new Map<number, bigint>();
  readonly #bytes: Buffer[][] = [];

  constructor(buffer: Buffer) {
    let at = 0;
    const varint = (): bigint => {
      const byte = buffer.readUInt8(at++);
      return byte < 128 ? BigInt(byte) : BigInt(byte - 128) + (varint() << 7n);
    };
    while (at < buffer.length) {
      const [tag, value] = [Number(varint()), varint()];
      if (tag % 8 === VARINT) this.numbers.set(tag >> 3, value);
      else {
        (this.#bytes[tag >> 3] ??= []).push(buffer.subarray(at, at + Number(value)));
        at += Number(value);
      }
    }
  }

  child(field: number): Message {
    return new Message(this.#bytes[field]?.at(-1) ?? Buffer.alloc(0));
  }

  children(field: number): Message[] {
    return (this.#bytes[field] ?? []).map((bytes) => new Message(bytes));
  }

  text(field: number): string {
    return this.#bytes[field]?.at(-1)?.toString() ?? '';
  }
}
