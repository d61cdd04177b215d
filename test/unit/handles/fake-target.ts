/** A ServedHandle without a cluster. It echoes each request, unless a test sets `answer`. */

import type { CallOptions } from '../../../src/api/options.ts';
import type { ServedHandle, ServedStatus } from '../../../src/server/served-handle.ts';

export class FakeTarget implements ServedHandle {
  readonly calls: string[] = [];
  readonly routing = { shards: 1, byTag: true };
  readonly signals: (AbortSignal | undefined)[] = [];
  state: ServedStatus = { shards: [{ shard: 0, leader: 2, error: undefined }] };
  /** What the next calls do instead of echoing. */
  answer: ((bytes: Uint8Array) => Promise<Uint8Array>) | undefined;

  propose(key: string, command: Uint8Array, options?: CallOptions): Promise<Uint8Array> {
    return this.#take(`propose ${key} ${command.length} ${options?.timeout}`, command, options);
  }

  read(key: string, query: Uint8Array, options?: CallOptions & { consistency?: string }): Promise<Uint8Array> {
    return this.#take(`read ${key} ${query.length} ${options?.timeout} ${options?.consistency}`, query, options);
  }

  status(): ServedStatus {
    return this.state;
  }

  /** A key's shard is derived from its length. */
  shardOf(key: string): number {
    return key.length;
  }

  metrics(): string {
    return 'synod_fake 1\n';
  }

  async changeMembers(members: string, _options: object): Promise<void> {
    this.calls.push(`members ${members}`);
  }

  transferLeadership(shard: number, to: number): void {
    this.calls.push(`transfer ${shard} ${to}`);
  }

  snapshot(shard: number): void {
    this.calls.push(`snapshot ${shard}`);
  }

  async *backupParts(): AsyncGenerator<Uint8Array> {
    this.calls.push('backup');
    yield await (this.answer?.(new Uint8Array(1)) ?? new TextEncoder().encode('a backup'));
  }

  #take(call: string, bytes: Uint8Array, options: CallOptions | undefined): Promise<Uint8Array> {
    this.calls.push(call);
    this.signals.push(options?.signal);
    return this.answer === undefined ? Promise.resolve(bytes) : this.answer(bytes);
  }
}
