/**
 * Takes the exception of a bug from a worker to the callers of its process (wire/bug-replies). A reply may overtake
 * a message to the event loop, so the receiver empties the channel before it looks a bug up.
 */
import { BroadcastChannel, type MessagePort, receiveMessageOnPort } from 'node:worker_threads';
import { collectBugsWith, keepBug } from '../../wire/bug-replies.ts';
import { codeOf } from './mistakes.ts';

const CHANNEL = 'synod.bugs';
const TEXT_LENGTH_MAX = 4096;

/** An exception may have members that cannot be cloned, so only these cross. */
interface SharedBug {
  text: string;
  name: string;
  message: string;
  stack: string;
  code: string | number | undefined;
}

/** Sends an exception to the threads that have called `receiveBugs`. */
export function shareBug(text: string, error: Error): void {
  const { name, message, stack } = error;
  const code = codeOf(error);
  const cut = (part: unknown): string => String(part).slice(0, TEXT_LENGTH_MAX);
  const bug: SharedBug = { text, name: cut(name), message: cut(message), stack: cut(stack ?? message), code };
  // An open channel would queue the bugs of all other workers.
  const channel = new BroadcastChannel(CHANNEL);
  channel.postMessage(bug);
  channel.close();
}

let receiver: BroadcastChannel | undefined;

/** Lets the errors of this thread's calls have the exceptions of the workers as their `cause`. */
export function receiveBugs(): void {
  if (receiver !== undefined) return;
  receiver = new BroadcastChannel(CHANNEL);
  receiver.onmessage = (event) => keep((event as { data: SharedBug }).data);
  receiver.unref();
  const port = receiver as unknown as MessagePort;
  collectBugsWith(() => {
    for (let next = receiveMessageOnPort(port); next !== undefined; next = receiveMessageOnPort(port))
      keep(next.message);
  });
}

function keep({ text, name, message, stack, code }: SharedBug): void {
  keepBug(text, Object.assign(new Error(message), { name, stack }, code !== undefined && { code }), false);
}
