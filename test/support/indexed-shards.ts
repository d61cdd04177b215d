/** The shards of a machine with indexes, behind the calls that a handle's index makes. */
import { type Codec, json } from '../../src/api/codecs/codecs.ts';
import { shardOf } from '../../src/api/routing.ts';
import type { Index, IndexDefinition } from '../../src/api/typed-kinds.ts';
import { openIndex } from '../../src/machine-calls/index-reader.ts';
import { IndexedReplica, times } from './indexed-replica.ts';

export class IndexedShards {
  readonly routing: { shards: number; byTag: true };
  readonly replicas: IndexedReplica[];
  readonly #codec: Codec<unknown>;

  constructor(indexes: Record<string, IndexDefinition>, shards: number, codec: Codec<unknown> = json) {
    this.routing = { shards, byTag: true };
    this.replicas = times(shards, () => new IndexedReplica(indexes, undefined, codec).build());
    this.#codec = codec;
  }

  /** Stores the value under the name `v`, or deletes it. */
  put(key: string, value: unknown): void {
    this.replicas[shardOf(key, this.routing)].propose(key, [{ name: 'v', value }]);
  }

  index(name: string): Index {
    return openIndex(this, name, async () => ({ codec: this.#codec }));
  }

  async read(key: string, query: Uint8Array): Promise<Uint8Array> {
    return this.replicas[shardOf(key, this.routing)].ask(query);
  }

  propose(): Promise<Uint8Array> {
    return Promise.reject(new Error('An index sends no commands.'));
  }
}
