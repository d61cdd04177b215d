/**
 * A remote client's drops and restores. They need the role `operate`, and so have routes of their own, on which they
 * would overtake the client's queue of writes. A command without effect therefore passes through that queue first.
 */
import { BYTES_RECEIVER, callCommand, senderOf } from '../api/calls.ts';
import { type Limits, optionsWithin, waitWithin } from '../api/deadline.ts';
import { DROP_PATH, RESTORE_PATH } from '../api/net/paths.ts';
import type { CallOptions } from '../api/options.ts';
import { SynodError } from '../base/errors.ts';
import { isPromise } from '../base/promises.ts';
import { dropPartition, readDropAnswer } from '../machine-calls/drop-partition.ts';
import { type RestoredPartition, restorePartition } from '../machine-calls/restore-partition.ts';
import { type ByteHost, KvCalls } from '../store/kv-calls.ts';
import { encodeOperation, OP_REMOVE } from '../wire/kv/message-commands.ts';
import type { HttpClient } from './http-client.ts';
import { remaining } from './transport.ts';

/** Removes the failed message without an id, which cannot exist. */
const NO_EFFECT = encodeOperation(OP_REMOVE, []);

export interface PartitionCaller {
  host: ByteHost;
  http: HttpClient;
  limitsOf(options: CallOptions | undefined): Limits;
}

/** Resolves when the client's earlier writes to the partition's shard have ended. */
async function afterWrites(host: ByteHost, name: string, limits: Limits): Promise<void> {
  for (;;) {
    try {
      const routing = KvCalls.of(host).routing(optionsWithin(limits));
      if ((isPromise(routing) ? await routing : routing).isPartitioned === true)
        await callCommand(senderOf(host), `{${name}}`, NO_EFFECT, BYTES_RECEIVER, optionsWithin(limits));
      return;
    } catch (cause) {
      const code = cause instanceof SynodError ? cause.code : undefined;
      // Such a client has written nothing, and the next request names the role that it lacks.
      if (code === 'ERR_SYNOD_ACCESS') return;
      if (code !== 'ERR_SYNOD_OUTCOME_UNKNOWN') throw cause;
      const isAborted = limits.signal?.aborted === true;
      if (!isAborted && performance.now() < limits.deadline && host.closeSignal?.aborted !== true) continue;
      const text = "The call ended while it waited for the client's earlier writes. Nothing was done.";
      throw new SynodError(isAborted ? 'ERR_SYNOD_ABORTED' : 'ERR_SYNOD_TIMEOUT', text, { cause });
    }
  }
}

export function dropRemotely(caller: PartitionCaller, name: string, options?: CallOptions): Promise<boolean> {
  return dropPartition(caller.host, name, options, async () => {
    const limits = caller.limitsOf(options);
    await afterWrites(caller.host, name, limits);
    // The request is not repeated, so it must not be the one that finds out which node answers.
    await waitWithin(caller.http.findReadyNode(), limits);
    const request = { method: 'POST', kind: 'write', path: DROP_PATH, parameters: { name } } as const;
    return readDropAnswer(await caller.http.send({ ...request, passesTimeout: true, ...remaining(limits) }));
  });
}

export function sendRestoreStep(http: HttpClient, body: Uint8Array, limits: Limits): Promise<Uint8Array> {
  const request = { method: 'POST', kind: 'idempotent', path: RESTORE_PATH, body, passesTimeout: true } as const;
  return http.send({ ...request, ...remaining(limits) });
}

export function restoreRemotely(
  caller: PartitionCaller,
  name: string,
  file: string,
  options?: CallOptions,
): Promise<RestoredPartition> {
  return restorePartition(caller.host, name, file, options, {
    afterWrites: () => afterWrites(caller.host, name, caller.limitsOf(options)),
    log: (step, given) => sendRestoreStep(caller.http, step, caller.limitsOf(given)),
  });
}
