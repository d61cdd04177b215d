/** Runs queries between the commands of a simulation, and throws if one of them changes a plain state. */

import { REPLY_BYTES_MAX } from '../base/limits.ts';
import { emptyReply } from '../machine/command-batch.ts';
import { isTable } from '../machine/definition/machine-definition.ts';
import type { HostedCommand } from '../machine/hosted-machine.ts';
import type { PlainMachine } from '../machine/plain-state/plain-machine.ts';
import { describeChangingQuery, QueryCheck } from '../machine/plain-state/query-check.ts';
import { type CallerDefinition, typedProtocol } from '../wire/typed-protocol.ts';

interface Trial {
  query: unknown;
  bytes: Uint8Array;
  length: number;
}

let replyBytes: Uint8Array | undefined;

export class QueryTrials {
  readonly #trials: Trial[] = [];
  readonly #check = new QueryCheck();

  /** Without `queries`, it tries `null`, or the bare `{ type }` of each handler, as far as the codec can encode them. */
  constructor(definition: CallerDefinition & { query: unknown }, key: string, queries: readonly unknown[] | undefined) {
    const { encodeQuery } = typedProtocol(definition);
    const guesses = isTable(definition.query) ? Object.keys(definition.query).map((type) => ({ type })) : [null];
    for (const query of queries ?? guesses) {
      try {
        const payload = encodeQuery(key, query);
        const bytes = new Uint8Array((payload.length + 7) & ~7);
        bytes.set(payload);
        this.#trials.push({ query, bytes, length: payload.length });
      } catch (error) {
        if (queries !== undefined) throw error;
      }
    }
  }

  /** Runs one query on the state that `command` has left. */
  runAfter(command: HostedCommand, machine: PlainMachine): void {
    if (machine.plainState === undefined || this.#trials.length === 0) return;
    const { query, bytes, length } = this.#trials[command.number % this.#trials.length];
    const before = this.#check.before(machine.state);
    replyBytes ??= new Uint8Array(REPLY_BYTES_MAX);
    try {
      machine.query(
        { ...command, bytes, words: new Int32Array(bytes.buffer), offset: 0, length },
        emptyReply(replyBytes),
      );
    } catch {
      // A query that throws fails alone.
    }
    if (this.#check.hasChanged(machine.state, before)) throw new Error(describeChangingQuery(query));
  }
}
