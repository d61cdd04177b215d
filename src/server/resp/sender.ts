/** Calls into the engine without a promise per command, if the target supports that. */
import type { ProposeOptions, ReadOptions } from '../../api/options.ts';
import type { ByteHost } from '../../client/store/kv-calls.ts';

/** Exactly one method is called per call, possibly before the send method returns. */
export interface Receiver<Context> {
  /** `bytes` is valid only until this method returns. */
  reply(context: Context, bytes: Uint8Array, offset: number, length: number): void;
  fail(context: Context, error: unknown): void;
}

/** The caller may reuse the payload as soon as a method returns. */
export interface Sender {
  sendCommand<C>(key: string, command: Uint8Array, receiver: Receiver<C>, context: C, options?: ProposeOptions): void;
  sendQuery<C>(key: string, query: Uint8Array, receiver: Receiver<C>, context: C, options?: ReadOptions): void;
}

export function senderOf(host: ByteHost & Partial<Sender>): Sender {
  if (host.sendCommand !== undefined && host.sendQuery !== undefined) return host as Sender;
  const settle = <C>(call: Promise<Uint8Array>, to: Receiver<C>, context: C): void =>
    void call.then(
      (reply) => to.reply(context, reply, 0, reply.length),
      (error) => to.fail(context, error),
    );
  return {
    sendCommand: (key, bytes, to, context, options) => settle(host.propose(key, bytes.slice(), options), to, context),
    sendQuery: (key, bytes, to, context, options) => settle(host.read(key, bytes.slice(), options), to, context),
  };
}
