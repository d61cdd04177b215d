/**
 * Answers probes on `monitorListen` while a cluster or node starts, so that a liveness probe does not kill a long start.
 * `/healthz` answers 200, and every other path answers 503 with the current step. The server has a thread of its own,
 * because reading a log may block the opening thread for minutes.
 */
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import { formatBytes } from '../base/format-bytes.ts';
import type { Address } from '../config/index.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { PoolThread } from '../coordinator/workers/task-thread.ts';
import { addressSpaceLimit } from '../platform/address-space.ts';
import { moduleUrl } from '../platform/module-url.ts';

export class StartProbes {
  #control: MessagePort | undefined;
  #ended: Promise<void> | undefined;

  constructor(listen: Address | 'off') {
    // No probe knows a port that has yet to be chosen. Under `ulimit -v`, the workers need the address space more.
    if (listen === 'off' || listen.port === 0 || Number.isFinite(addressSpaceLimit())) return;
    const entry = moduleUrl('workers/probe-worker');
    const thread = new PoolThread(entry, { isHelper: true });
    const { port1, port2 } = new MessageChannel();
    const task = { control: port2, host: listen.host, port: listen.port };
    // The start does not depend on this thread, so its failures are ignored.
    const ignore = (): void => {};
    thread.join(ignore);
    this.#control = port1;
    this.#ended = thread
      .run(entry, task)
      .catch(ignore)
      .then(() => thread.leave(true))
      .catch(ignore)
      .then(() => port1.close());
  }

  /** Sets the step that `/readyz` shows, such as "reading the log". */
  show(step: string): void {
    this.#control?.postMessage(step);
  }

  /** Shows the progress of a coordinator's recovery. */
  follow({ reporter }: Coordinator): void {
    reporter.onRecovering = (what, bytes, total) =>
      this.show(`reading the ${what}: ${formatBytes(bytes)} of ${formatBytes(total)}`);
  }

  /** Resolves once the address is free for the monitor. Idempotent. */
  async close(): Promise<void> {
    this.#control?.postMessage(null);
    this.#control = undefined;
    await this.#ended;
  }
}

/** Runs `open` while probes are answered. It must close `probes` before it starts the monitor. */
export async function withStartProbes<T>(
  listen: Address | 'off',
  open: (probes: StartProbes) => Promise<T>,
): Promise<T> {
  const probes = new StartProbes(listen);
  try {
    return await open(probes);
  } finally {
    await probes.close();
  }
}
