/** Stands in for `AbortSignal.timeout` in tests that replace `performance.now`. */
export class VirtualSignals {
  readonly #due = new Map<AbortController, number>();

  timeout(ms: number): AbortSignal {
    const controller = new AbortController();
    this.#due.set(controller, performance.now() + ms);
    return controller.signal;
  }

  /** Aborts the signals whose time has come. */
  fire(): void {
    for (const [controller, atMs] of this.#due)
      if (atMs <= performance.now() && this.#due.delete(controller)) controller.abort(TIMED_OUT);
  }
}

const TIMED_OUT = new DOMException('The operation timed out.', 'TimeoutError');
