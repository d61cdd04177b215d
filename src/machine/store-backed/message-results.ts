/**
 * Runs a handler of `onMessage` for a message. Its result goes nowhere, because only `call` has a use for it. A result that
 * the sender could take for a command is a bug, so that a handler which answers by returning does not lose its reply.
 *
 * Earlier rules send such a result back, and keep any other one with a `type` as failed. Their logs replay here, and those
 * failed replies can still be retried.
 */
import type { Codec } from '../../api/codecs/codecs.ts';
import { kindOf, kindsOf, messageHandlerOf } from '../../api/kinds.ts';
import { isPartitioned, localKeyOf } from '../../api/partitions.ts';
import { hasTransactions } from '../../api/transactions-option.ts';
import { isPromise } from '../../base/promises.ts';
import {
  allowsTransactions,
  DROPPED_RESULTS_FROM,
  HANDLED_RESULTS_FROM,
  TYPED_RESULTS_FROM,
} from '../../base/rules.ts';
import type { CallContext } from '../definition/call-context.ts';
import { type AnyDefinition, type ApplyContext, isTable, type StoreContext } from '../definition/machine-definition.ts';
import { NewCommands } from '../definition/new-commands.ts';
import type { HostedCommand } from '../hosted-machine.ts';
import type { MessageWriter } from '../messages/message-writer.ts';

const AMBIGUOUS_RESULT =
  "A handler in onMessage returned a result without a type, and the sender's apply is a single function. To answer, " +
  'call send(sender, reply). Otherwise return nothing.';

const RETURNED_REPLY =
  'A handler in onMessage returned a result that its sender would take for a command. To answer, call ' +
  'send(sender, reply). Otherwise return nothing, or, for call, wrap the result, as in { entry }.';

export class MessageResults {
  readonly #machine: AnyDefinition;
  readonly #context: CallContext;
  readonly #codec: Codec<unknown>;
  readonly #newCommands = new Map<AnyDefinition, NewCommands>();

  constructor(machine: AnyDefinition, context: CallContext, codec: Codec<unknown>) {
    this.#codec = codec;
    this.#machine = machine;
    this.#context = context;
  }

  readonly handle = (state: unknown, command: unknown, context: ApplyContext): unknown => {
    const { send, sender = '' } = context as StoreContext;
    const { definition } = this.#context;
    const { version = 0, rules } = this.#context.call as HostedCommand;
    const writer = this.#context.messages as MessageWriter;
    writer.jobId = undefined;
    const result = messageHandlerOf(definition, command)?.call(definition, state, command, context);
    if (result === undefined || isPromise(result)) return result;
    // An arrow function returns the id from `enqueue` by accident.
    if (rules >= HANDLED_RESULTS_FROM && result === writer.jobId) return undefined;
    if (rules >= DROPPED_RESULTS_FROM) {
      if (this.#isHandled(result, sender, version, rules)) throw new TypeError(RETURNED_REPLY);
    } else if (rules < HANDLED_RESULTS_FROM || this.#isHandled(result, sender, version, rules)) send(sender, result);
    else if (rules >= TYPED_RESULTS_FROM && typeof typeOf(result) === 'string') writer.failReply(sender, result);
    return undefined;
  };

  #isHandled(result: unknown, sender: string, version: number, rules: number): boolean {
    const type = typeOf(result);
    const kind = this.#kindAt(sender, version);
    if (typeof type !== 'string') return this.#takesUntyped(kind, rules);
    if (hasHandler(kind, type)) return !this.#isEarly(kind, result, version);
    // Without transactions, no `call` can have a use for the result.
    if (rules < TYPED_RESULTS_FROM && !hasTransactions(this.#machine))
      this.#context.warnOnce('result', () => describeDrop(type));
    return false;
  }

  /** True if `key` now has a handler for an encoded reply that was kept as failed. */
  isHandledNow(key: string, body: Uint8Array, version: number): boolean {
    const [kind, reply] = [this.#kindAt(key, version), this.#decode(body)];
    const type = typeOf(reply);
    return typeof type === 'string' && hasHandler(kind, type) && !this.#isEarly(kind, reply, version);
  }

  typeOfStored(body: Uint8Array): unknown {
    return typeOf(this.#decode(body));
  }

  #decode(body: Uint8Array): unknown {
    try {
      return this.#codec.decode(body.slice());
    } catch {
      // reason: no handler takes what the codec cannot read.
      return undefined;
    }
  }

  /** A single function as `apply` takes any value. Where `call` exists, nothing tells whether the value is meant for it. */
  #takesUntyped(kind: AnyDefinition | undefined, rules: number): boolean {
    if (kind === undefined || isTable(kind.apply)) return false;
    if (!allowsTransactions(rules) && !isPartitioned(this.#machine)) return true;
    if (rules < DROPPED_RESULTS_FROM) throw new TypeError(AMBIGUOUS_RESULT);
    return false;
  }

  #kindAt(key: string, version: number): AnyDefinition | undefined {
    const kinds = kindsOf(this.#machine);
    if (kinds === undefined) return this.#machine;
    return kindOf(kinds, isPartitioned(this.#machine) ? localKeyOf(key) : key, version)?.definition;
  }

  /** Until a switch, the new code must not use a handler that the previous code lacks. */
  #isEarly(kind: AnyDefinition, result: unknown, version: number): boolean {
    if (version >= (this.#machine.version ?? 0)) return false;
    const commands = this.#newCommands.get(kind) ?? new NewCommands(kind);
    this.#newCommands.set(kind, commands);
    return commands.isEarly(result, version);
  }
}

const typeOf = (result: unknown): unknown => (result as { type?: unknown } | null)?.type;

/** A single function as `apply` takes every type. */
const hasHandler = (kind: AnyDefinition | undefined, type: string): kind is AnyDefinition =>
  kind !== undefined &&
  (!isTable(kind.apply) || Object.hasOwn(kind.apply, type) || messageHandlerOf(kind, { type }) !== undefined);

const describeDrop = (type: string): string =>
  `a handler in onMessage returned a result of the type ${JSON.stringify(type.slice(0, 100))}, which was dropped, because the sender has no handler for that type.`;
