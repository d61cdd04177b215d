/** The TypeScript types of the calls to a `defineMachine` machine, for embedded and remote callers alike. */
import type { CommandOptions, ProposeOptions, ReadOptions } from './options.ts';

/** Stands for the replies of a machine that has one handler per `type`. It exists only for the compiler. */
export interface RepliesByType<Replies> {
  /** Maps each `type` of command to the type of its reply. */
  readonly '~repliesByType': Replies;
}

/** Any reply that a machine with the reply type `Reply` may give. */
export type AnyReply<Reply> = 0 extends 1 & Reply
  ? Reply
  : [Reply] extends [RepliesByType<infer Replies>]
    ? Replies[keyof Replies]
    : Reply;

/** A call whose result follows the `type` of its message, if the machine has one handler per type. */
type Call<Message, Reply, Options, Otherwise = never> = 0 extends 1 & Reply
  ? UniformCall<Message, Reply, Options, Otherwise>
  : [Reply] extends [never]
    ? UniformCall<Message, Reply, Options, Otherwise>
    : [Reply] extends [RepliesByType<infer Replies>]
      ? <Type extends keyof Replies>(
          key: string,
          message: Message & { type: Type },
          options?: Options,
        ) => Promise<Replies[Type]> | Otherwise
      : UniformCall<Message, Reply, Options, Otherwise>;

/** This is declared as a method, so that a handle is assignable to a handle type with wider commands. */
type UniformCall<Message, Reply, Options, Otherwise> = {
  call(key: string, message: Message, options?: Options): Promise<Reply> | Otherwise;
}['call'];

/** The calls of a handle whose machine was made by `defineMachine`. They take and return values, not bytes. */
export interface MachineCalls<Command, Query, Reply, Answer = Reply> {
  /** Replicates a command and resolves with its reply. With `options.id`, a repeated call is applied only once. */
  propose: Call<Command, Reply, CommandOptions>;
  /** Proposes many commands with one promise. The batch is not atomic. */
  proposeMany(
    entries: Iterable<readonly [key: string, command: Command]>,
    options?: ProposeOptions,
  ): Promise<AnyReply<Reply>[]>;
  /** Runs the machine's `query` on the shard of `key`, and resolves with its answer. By default it is linearizable. */
  read: Call<Query, Answer, ReadOptions>;
}

export type TryPropose<Command, Reply> = Call<Command, Reply, never, undefined>;
