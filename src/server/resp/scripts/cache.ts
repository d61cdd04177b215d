/**
 * The scripts that a node knows by their SHA-1 digest. Like the cache of a Redis server it is not durable, and a client
 * that gets NOSCRIPT sends the script again. The least recently used scripts are dropped when it is full.
 */
import { createHash } from 'node:crypto';
import type { Job } from './protocol.ts';

const CACHE_BYTES_MAX = 1 << 23;
/** An estimate of the memory that a cached script needs beyond its text. */
const ENTRY_BYTES = 256;

export class ScriptCache {
  readonly #scripts = new Map<string, { source: string; needsClock: boolean }>();
  #bytes = 0;

  /** Returns the digest. */
  add(text: Buffer): string {
    const sha = createHash('sha1').update(text).digest('hex');
    if (this.get(sha) !== undefined) return sha;
    this.#scripts.set(sha, { source: text.toString('latin1'), needsClock: false });
    this.#bytes += ENTRY_BYTES + text.length;
    while (this.#bytes > CACHE_BYTES_MAX) this.delete(this.#scripts.keys().next().value as string);
    return sha;
  }

  get(sha: string): string | undefined {
    const script = this.#scripts.get(sha);
    if (script !== undefined && this.#scripts.delete(sha)) this.#scripts.set(sha, script);
    return script?.source;
  }

  delete(sha: string): void {
    const script = this.#scripts.get(sha);
    if (script !== undefined && this.#scripts.delete(sha)) this.#bytes -= ENTRY_BYTES + script.source.length;
  }

  clear(): void {
    this.#scripts.clear();
    this.#bytes = 0;
  }

  /** Remembers that the job's script reads a remaining time, which saves its next run a useless attempt. */
  noteClock(job: Job): void {
    const script = this.#scriptOf(job);
    if (script !== undefined) script.needsClock = true;
  }

  needsClock(job: Job): boolean {
    return this.#scriptOf(job)?.needsClock === true;
  }

  #scriptOf({ calls: [call] }: Job): { needsClock: boolean } | undefined {
    return typeof call === 'object' && call.kind === 'script' ? this.#scripts.get(call.sha) : undefined;
  }
}
