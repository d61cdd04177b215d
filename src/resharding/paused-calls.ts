/**
 * Holds a handle's calls while its node is being resharded, and then sends them in call order by the new shard count.
 */
import type { Receiver } from '../api/calls.ts';
import { limitsOf, optionsWithin } from '../api/deadline.ts';
import type { CallOptions } from '../api/options.ts';
import type { Routing } from '../api/routing.ts';
import { SynodError } from '../base/errors.ts';
import type { EngineConfig } from '../config/types.ts';
import { resolveTimeout, validateCallOptions, validatePayload } from '../coordinator/calls/validate.ts';
import { LANE_WRITES } from '../rings/layout.ts';
import { checkReroute, kvPart } from '../store/rerouting.ts';
import { KvWriteQueue } from '../store/write-queue.ts';

export type Send = <C>(
  kind: number,
  key: string,
  bytes: Uint8Array,
  to: Receiver<C>,
  context: C,
  options?: CallOptions,
) => void;

export class PausedCalls {
  /** Resolves with the routing when the pause ends, and rejects if the handle closes first. */
  readonly routing: Promise<Routing>;
  readonly #config: EngineConfig;
  readonly #send: Send;
  readonly #unrouted: () => KvWriteQueue | undefined;
  readonly #queue = new KvWriteQueue(() => {});
  readonly #open = this.#queue.addGate();
  #count = 0;
  /** The routing after the pause, or the error that ended it. */
  #outcome: Routing | SynodError | undefined;
  #settle: (outcome: Routing | SynodError) => void = () => {};

  /**
   * `config` is that of the shards before the pause. `unrouted` returns the queue of the handle's writes that cannot be
   * encoded before the new routing is known, if there are any. It is opened after this one.
   */
  constructor(config: EngineConfig, send: Send, unrouted: () => KvWriteQueue | undefined) {
    this.#unrouted = unrouted;
    this.#config = config;
    this.#send = send;
    this.routing = new Promise((resolve, reject) => {
      this.#settle = (outcome) => (outcome instanceof SynodError ? reject(outcome) : resolve(outcome));
    });
    this.routing.catch(() => {});
  }

  /** A call that is added while the waiting ones are being sent takes its place behind them. */
  add<C>(kind: number, key: string, bytes: Uint8Array, to: Receiver<C>, context: C, options?: CallOptions): void {
    const refusal = this.#refusalOf(bytes, options);
    if (refusal !== undefined) {
      to.fail(context, refusal);
      return;
    }
    const [copy, own] = [new Uint8Array(bytes), { ...options }];
    const limits = limitsOf(options, resolveTimeout(this.#config.timeoutMs));
    const send = (): void => {
      this.#check(key, copy);
      this.#send(kind, key, copy, to, context, { ...own, ...optionsWithin(limits) });
    };
    const fail = (error: unknown): void => {
      this.#count -= 1;
      to.fail(context, (error as SynodError).code === 'ERR_SYNOD_TIMEOUT' ? timedOutInPause() : error);
    };
    this.#count += 1;
    const later = kind === LANE_WRITES && this.#outcome === undefined ? this.#unrouted() : undefined;
    const leave = (later ?? this.#queue).add({ send, fail }, limits);
    if (later !== undefined) this.routing.catch(leave);
  }

  /** Sends the waiting calls, or fails them with an error. */
  end(outcome: Routing | SynodError): void {
    this.#outcome = outcome;
    this.#open();
    this.#settle(outcome);
  }

  #refusalOf(bytes: Uint8Array, options: CallOptions | undefined): SynodError | undefined {
    if (this.#outcome instanceof SynodError) return this.#outcome;
    const invalid = validatePayload(bytes, Number.POSITIVE_INFINITY) ?? (options && validateCallOptions(options));
    if (invalid !== undefined || this.#count < this.#config.waitersMax) return invalid;
    return new SynodError(
      'ERR_SYNOD_FULL',
      `The cluster is being resharded, and ${this.#count} calls already wait for it (waitersMax). Nothing was done; call again later.`,
    );
  }

  /** Throws if the call cannot be sent, because keys that shared a shard when it was made are now apart. */
  #check(key: string, bytes: Uint8Array): void {
    const routing = this.#outcome as Routing | SynodError;
    if (routing instanceof SynodError) throw routing;
    const isKv = routing.isKvBeside === true || this.#config.machine === 'kv';
    const kv = isKv && routing.shards !== this.#config.shards ? kvPart(bytes, routing) : undefined;
    if (kv !== undefined) checkReroute(kv, key, routing);
  }
}

export function timedOutInPause(): SynodError {
  return new SynodError(
    'ERR_SYNOD_TIMEOUT',
    'The call timed out while the cluster was being resharded, and had no effect. Retry it or raise the timeout.',
  );
}
