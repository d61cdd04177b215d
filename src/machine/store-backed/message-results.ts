/**
 * Runs a handler of `onMessage` for a message, and decides whether its result goes back to the sender as a command. A
 * result with a `type` is a reply, which is kept as failed if the sender has no handler for it. Any other result is meant
 * for `call`, and is dropped.
 */
import type { Codec } from '../../api/codecs/codecs.ts';
import { kindOf, kindsOf, messageHandlerOf } from '../../api/kinds.ts';
import { isPartitioned, localKeyOf } from '../../api/partitions.ts';
import { hasTransactions } from '../../api/transactions-option.ts';
import { isPromise } from '../../base/promises.ts';
import { allowsTransactions, HANDLED_RESULTS_FROM, TYPED_RESULTS_FROM } from '../../base/rules.ts';
import type { CallContext } from '../definition/call-context.ts';
import { type AnyDefinition, type ApplyContext, isTable, type StoreContext } from '../definition/machine-definition.ts';
import { NewCommands } from '../definition/new-commands.ts';
import type { HostedCommand } from '../hosted-machine.ts';
import type { MessageWriter } from '../messages/message-writer.ts';

const AMBIGUOUS_RESULT =
  "A handler in onMessage returned a result without a type, and the sender's apply is a single function. To send the " +
  "result back, give it a type. To drop it, make the sender's apply a table.";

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
    if (rules < HANDLED_RESULTS_FROM || this.#isHandled(result, sender, version, rules)) send(sender, result);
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
    if (allowsTransactions(rules) || isPartitioned(this.#machine)) throw new TypeError(AMBIGUOUS_RESULT);
    return true;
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
