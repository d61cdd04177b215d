/** With tenants, each routing key of the model is a partition, which has one key. */
import type { Context, createHandlers, Input, State } from './handlers.ts';

const LOCAL_KEY = 'only';

export const wholeKeyOf = (tenant: string): string => `{${tenant}}${LOCAL_KEY}`;
/** Returns any other key as it is. */
export const tenantOf = (key: string): string => /^\{(.*)\}/.exec(key)?.[1] ?? key;

interface PartitionContext extends Omit<Context, 'send'> {
  partition: string;
  send(to: string, command: Input, options?: { partition: string }): void;
}

function contextOf(context: PartitionContext): Context {
  const { partition, sender, setTimer, cancelTimer, enqueue, send } = context;
  return {
    ...{ key: partition, sender, setTimer, cancelTimer, enqueue },
    send: (to, command) => (to === sender ? send(to, command) : send(LOCAL_KEY, command, { partition: to })),
  };
}

/** Lets the handlers run in a machine with partitions. */
export function inPartitions(handlers: ReturnType<typeof createHandlers>) {
  const adapted =
    <Value>(handler: (state: State, value: Value, context: Context) => unknown) =>
    (state: State, value: Value, context: PartitionContext) =>
      handler(state, value, contextOf(context));
  return {
    ...handlers,
    apply: { run: adapted(handlers.apply.run) },
    onMessage: { receive: adapted(handlers.onMessage.receive) },
    onTimer: adapted(handlers.onTimer),
    onReturn: adapted<Parameters<typeof handlers.onReturn>[1]>((state, returned, context) => {
      const to = returned.to === LOCAL_KEY ? context.key : tenantOf(returned.to);
      handlers.onReturn(state, { ...returned, to }, context);
    }),
  };
}
