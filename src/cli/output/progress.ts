/**
 * Shows the progress of operations that take over two seconds, as one line on stderr that is updated in place and
 * erased at the end.
 */

const QUIET_MS = 2000;
const EACH_MS = 250;
/** The fallback for terminals that report a width of 0. */
const WIDTH_DEFAULT = 80;
const CLEARED = '\r\x1b[K';

export interface ProgressPorts {
  stream: { isTTY?: boolean; columns?: number; write(text: string): unknown };
  /** Monotonic milliseconds. */
  now(): number;
}

export class Progress {
  readonly #ports: ProgressPorts;
  readonly #startMs: number;
  #lastWriteMs = 0;

  constructor(ports: ProgressPorts = { stream: process.stderr, now: () => performance.now() }) {
    this.#ports = ports;
    this.#startMs = ports.now();
  }

  /**
   * Updates the line. It throttles itself, so it may be called often. Nothing is written unless the stream is a
   * terminal.
   */
  update(what: () => string): void {
    const { stream, now } = this.#ports;
    if (stream.isTTY !== true) return;
    const ms = now();
    if (ms - this.#startMs < QUIET_MS || ms - this.#lastWriteMs < EACH_MS) return;
    this.#lastWriteMs = ms;
    const line = `${Math.floor((ms - this.#startMs) / 1000)} s: ${what()}`;
    stream.write(`${CLEARED}${line.slice(0, Math.max(0, (stream.columns || WIDTH_DEFAULT) - 1))}`);
  }

  end(): void {
    if (this.#lastWriteMs > 0) this.#ports.stream.write(CLEARED);
    this.#lastWriteMs = 0;
  }
}

/** Shows progress while asynchronous work runs. */
export async function withProgress<Result>(
  what: () => string,
  work: Promise<Result>,
  progress = new Progress(),
): Promise<Result> {
  const timer = setInterval(() => progress.update(what), EACH_MS);
  try {
    return await work;
  } finally {
    clearInterval(timer);
    progress.end();
  }
}
