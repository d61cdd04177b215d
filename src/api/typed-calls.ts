/** The TypeScript types of the calls to a `defineMachine` machine, for embedded and remote callers alike. */
import type { CallOptions, CommandOptions, ReadOptions } from './options.ts';

/**
 * Stands for the replies of a machine that has one handler per `type`. It exists only for the compiler.
 *
 * @category Unpromised
 */
// biome-ignore lint/suspicious/noExplicitAny: reason: an annotation that leaves it out fits any table of handlers
export interface RepliesByType<Replies, Messages = any> {
  /** Maps each `type` of command to the type of its reply. */
  readonly '~repliesByType': Replies;
  /** Maps each `type` to the command that its handler takes. */
  readonly '~messagesByType'?: Messages;
}

/** Any reply that a machine with the reply type `Reply` may give. */
export type AnyReply<Reply> = 0 extends 1 & Reply
  ? Reply
  : [Reply] extends [RepliesByType<infer Replies>]
    ? Replies[keyof Replies]
    : Reply;

/**
 * One handler without an annotation makes `Message` any. The `type` must still select the reply, so the compiler infers
 * it from a branch that is never taken.
 */
type WithType<Message, Type> = 0 extends 1 & Message
  ? [Type] extends [unknown]
    ? Message
    : { type: Type } & Record<string, Message>
  : Message & { type: Type };

/** A call whose result follows the `type` of its message, if the machine has one handler per type. */
type Call<Message, Reply, Options, Otherwise = never> = 0 extends 1 & Reply
  ? UniformCall<Message, Reply, Options, Otherwise>
  : [Reply] extends [never]
    ? UniformCall<Message, Reply, Options, Otherwise>
    : [Reply] extends [RepliesByType<infer Replies>]
      ? <Type extends keyof Replies>(
          key: string,
          message: WithType<Message, Type>,
          options?: Options,
        ) => Promise<Replies[Type]> | Otherwise
      : UniformCall<Message, Reply, Options, Otherwise>;

/** This is declared as a method, so that a handle is assignable to a handle type with wider commands. */
type UniformCall<Message, Reply, Options, Otherwise> = {
  call(key: string, message: Message, options?: Options): Promise<Reply> | Otherwise;
}['call'];

/**
 * The calls of a handle whose machine was made by `defineMachine`. They take and return values, not bytes.
 *
 * @category Unpromised
 */
export interface MachineCalls<Command, Query, Reply, Answer = Reply> {
  /** Replicates a command and resolves with its reply. With `options.id`, a repeated call is applied only once. */
  propose: Call<Command, Reply, CommandOptions>;
  /** Proposes many commands with one promise. The batch is not atomic. */
  proposeMany(
    entries: Iterable<readonly [key: string, command: Command]>,
    options?: CallOptions,
  ): Promise<AnyReply<Reply>[]>;
  /** Runs the machine's `query` on the shard of `key`, and resolves with its answer. By default it is linearizable. */
  read: Call<Query, Answer, ReadOptions>;
}

/** The options of `subscribe`. */
export interface SubscribeOptions {
  /** Ends the subscription. Its loop then finishes without an error. */
  signal?: AbortSignal | undefined;
}

/** The answers of `subscribe`. Leaving its loop ends it, and so does `await using`. */
export interface Subscription<Answer> extends AsyncDisposable {
  /** Resolves with the current answer at first, and then with the newest answer that differs from the last one. */
  next(): Promise<IteratorResult<Answer, undefined>>;
  /** Ends the subscription, also while `next()` is pending. */
  return(): Promise<IteratorResult<Answer, undefined>>;
  /** Returns the subscription itself. */
  [Symbol.asyncIterator](): Subscription<Answer>;
}

/** Like `Call`, for `subscribe`. */
type Subscribe<Query, Answer> = 0 extends 1 & Answer
  ? UniformSubscribe<Query, Answer>
  : [Answer] extends [never]
    ? UniformSubscribe<Query, Answer>
    : [Answer] extends [RepliesByType<infer Answers>]
      ? <Type extends keyof Answers>(
          key: string,
          query: WithType<Query, Type>,
          options?: SubscribeOptions,
        ) => Subscription<Answers[Type]>
      : UniformSubscribe<Query, Answer>;

type UniformSubscribe<Query, Answer> = {
  call(key: string, query: Query, options?: SubscribeOptions): Subscription<Answer>;
}['call'];

/**
 * The call that only a store-backed machine supports.
 *
 * @category Unpromised
 */
export interface SubscribeCall<Query, Answer> {
  /**
   * Follows the answer to a query. It yields the current answer, and a new one whenever the data of `key` changes. It
   * skips equal answers, gives a slow consumer only the newest, and continues through failovers and resharding.
   *
   * @throws {SynodError} From the loop: `ERR_SYNOD_REJECTED` if `query` refuses, `ERR_SYNOD_CLOSED` if the handle
   * closes, and `ERR_SYNOD_CONFIG` if the machine is not store-backed.
   * @example
   * for await (const balance of wallets.subscribe('ann', null, { signal })) console.log(balance);
   */
  subscribe: Subscribe<Query, Answer>;
}

export type TryPropose<Command, Reply> = Call<Command, Reply, never, undefined>;
