/** `handle.index(name)`: a merged listing (store/listing) over the pages of an index (wire/kv/index-format). */

import { callQuery, copyBytes, PromiseReceiver, senderOf } from '../api/calls.ts';
import type { ReadOptions } from '../api/options.ts';
import { routeOfPartition } from '../api/partitions.ts';
import { keysOfShards, type Routing } from '../api/routing.ts';
import type { Index } from '../api/typed-kinds.ts';
import { wordAt } from '../base/bits.ts';
import { SynodError } from '../base/errors.ts';
import { checkOptions, invalid } from '../store/check-options.ts';
import type { KeyRange } from '../store/keyspace.ts';
import { type ByteHost, KvCalls } from '../store/kv-calls.ts';
import { type AskedPage, countKeys, MergedListing, type RangeSource, type ShardReader } from '../store/listing.ts';
import { isRerouted } from '../store/rerouting.ts';
import { copyPage, type PageEntry, RangePage, readRange } from '../wire/kv/decode.ts';
import { ABSENT_TYPES_WORD, encodeIndexQuery, SKIPPED_WORD, UNSORTABLE_WORD } from '../wire/kv/index-format.ts';
import {
  checkCursorPartition,
  checkOrder,
  checkPartTypes,
  entryDecoder,
  type IndexRequest,
  indexError,
  readRequest,
} from '../wire/kv/index-request.ts';
import { RANGE_COUNT } from '../wire/kv/layout.ts';
import { WAITING } from '../wire/kv/message-commands.ts';
import { KV_OK } from '../wire/kv/single-key.ts';
import { decodeAt, type TypedProtocol } from '../wire/typed-protocol.ts';
import { awaitIndex } from './index-wait.ts';

const REPLY_RECEIVER = new PromiseReceiver(copyPage);

/** The entries that one call of `list` or `count` selects. */
class IndexSource implements RangeSource<PageEntry> {
  readonly calls: KvCalls;
  /** Even an empty range is sent, because a bound of the wrong type may have made it so. */
  readonly ranges: readonly KeyRange[];
  readonly #request: IndexRequest;

  constructor(calls: KvCalls, request: IndexRequest) {
    this.calls = calls;
    this.ranges = [{ from: request.from, to: request.to }];
    this.#request = request;
  }

  /** The types of the parts are checked when the last shard has given its first answer, which precedes any result. */
  shards(routing: Routing): ShardReader[] {
    const [first] = this.#request.given;
    const isOnePartition = routing.isPartitioned === true && first?.label === 'part';
    if (isOnePartition) checkCursorPartition(this.#request);
    const routes = isOnePartition ? [routeOfPartition(first.value)] : keysOfShards(routing);
    let unanswered = routes.length;
    const found = { absentTypes: -1, unsortable: 0 };
    const check = (reply: Uint8Array, isCount: boolean): Uint8Array => {
      found.absentTypes &= wordAt(reply, 4 * ABSENT_TYPES_WORD);
      found.unsortable += wordAt(reply, 4 * UNSORTABLE_WORD);
      if (--unanswered !== 0 || isRerouted(this.calls.host, routing)) return reply;
      checkPartTypes(this.#request, found.absentTypes);
      checkOrder(this.#request, isCount, found);
      return reply;
    };
    const readCount = (reply: Uint8Array): number => readRange(check(reply, true)).count;
    return routes.map((route) => {
      const readPage = (reply: Uint8Array): RangePage => {
        reader.skipped += wordAt(reply, 4 * SKIPPED_WORD);
        return new RangePage(check(reply, false));
      };
      const reader: ShardReader = {
        skipped: 0,
        page: (asked, options) => this.#ask(route, asked, options, readPage),
        count: (range, options) => this.#ask(route, { ...range, flags: RANGE_COUNT }, options, readCount),
      };
      return reader;
    });
  }

  read(page: RangePage): PageEntry {
    return page.entry;
  }

  keyOf({ bytes, keyAt, keyEnd }: PageEntry): Uint8Array {
    return copyBytes(bytes, keyAt, keyEnd - keyAt);
  }

  /** Asks one shard until it has a complete answer. */
  async #ask<Answer>(
    route: string,
    asked: AskedPage,
    options: ReadOptions | undefined,
    read: (reply: Uint8Array) => Answer,
  ): Promise<Answer> {
    const { name } = this.#request;
    const { from, to, offset = 0, limit = 0, flags = 0 } = asked;
    const query = encodeIndexQuery({ name, offset, limit, flags, from, to });
    const limits = this.calls.limits(options);
    const { host } = this.calls;
    let reply = await callQuery(senderOf(host), route, query, REPLY_RECEIVER, options);
    if (reply[0] === WAITING)
      reply = await awaitIndex({ host, route, query, options }, WAITING, limits, () => indexError(name, WAITING));
    if (reply[0] !== KV_OK) throw indexError(name, reply[0]);
    return read(reply);
  }
}

/** Returns a copy of the options that every read has. */
function readOptions({ timeout, signal, consistency }: ReadOptions): ReadOptions {
  return {
    ...(timeout !== undefined && { timeout }),
    ...(signal !== undefined && { signal }),
    ...(consistency !== undefined && { consistency }),
  };
}

/** A client may have to ask a node for the machine's protocol. */
export function openIndex(
  host: ByteHost,
  name: string,
  protocolOf: (options: ReadOptions) => Promise<Pick<TypedProtocol, 'codec'> & { isPartitioned?: boolean }>,
): Index {
  if (typeof name !== 'string') throw invalid('index', 'its name', name);
  const calls = KvCalls.of(host);
  return {
    list(...call) {
      const [parts, given] = call.length === 0 ? [[]] : call;
      checkOptions('index.list', given);
      const request = readRequest(name, parts, given ?? {});
      const { offset, limit, isReverse } = request;
      const reading = readOptions(given ?? {});
      const listing = new MergedListing(new IndexSource(calls, request), { reading, offset, limit, isReverse });
      const decoder = async () => {
        const { codec, isPartitioned } = await protocolOf(reading);
        const decode = entryDecoder(name, isPartitioned ? 'whole' : undefined);
        return ({ bytes, keyAt, keyEnd, valueAt, valueEnd }: PageEntry) =>
          decode(bytes, keyAt, keyEnd, decodeAt(codec, bytes, valueAt, valueEnd));
      };
      return {
        async toArray() {
          const decode = await decoder();
          return (await listing.toArray()).map(decode);
        },
        async *[Symbol.asyncIterator]() {
          const decode = await decoder();
          for await (const listed of listing) yield decode(listed);
        },
      };
    },
    async count(...call) {
      const [parts, given] = call.length === 0 ? [[]] : call;
      checkOptions('index.count', given);
      const source = new IndexSource(calls, readRequest(name, parts, given ?? {}));
      const reading = readOptions(given ?? {});
      await protocolOf(reading);
      return countKeys(source, reading);
    },
  };
}

export const needsStore = (): SynodError =>
  new SynodError('ERR_SYNOD_CONFIG', "An index needs a machine with state: 'store'.");
