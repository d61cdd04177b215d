/**
 * Measures the rates and latencies of one process's calls. It has its own timer, so that every reader sees the same
 * second and reading changes nothing. The timer starts with the first reader.
 */
import type { CallRates, Overview } from '../../api/status/overview.ts';
import type { CallStatus } from '../../api/status/status.ts';

const SECOND_MS = 1000;

export type Latencies = Pick<Overview, 'p50' | 'p99'>;

export interface CallMeterPorts {
  counts(): Omit<CallStatus, 'duration'>;
  /** Returns the latencies since it was last called. */
  takeLatencies(): Latencies;
  isClosed(): boolean;
}

/** `calls` is absent during the first second. */
export type CallFigures = Latencies & { calls?: CallRates };

export class CallMeter {
  readonly #ports: CallMeterPorts;
  #timer: NodeJS.Timeout | undefined;
  #start = { atMs: 0, writes: 0, reads: 0 };
  #second: (Latencies & Omit<CallRates, 'inFlight'>) | undefined;

  constructor(ports: CallMeterPorts) {
    this.#ports = ports;
  }

  read(): CallFigures {
    if (this.#timer === undefined) {
      this.#timer = setInterval(() => this.#measure(), SECOND_MS).unref();
      this.#start = { atMs: performance.now(), ...this.#ports.counts() };
      this.#ports.takeLatencies();
    }
    if (this.#second === undefined) return { p50: null, p99: null };
    const { p50, p99, ...rates } = this.#second;
    return { p50, p99, calls: { ...rates, inFlight: this.#ports.counts().inFlight } };
  }

  #measure(): void {
    if (this.#ports.isClosed()) {
      clearInterval(this.#timer);
      this.#timer = undefined;
      this.#second = undefined;
      return;
    }
    const [start, end] = [this.#start, { atMs: performance.now(), ...this.#ports.counts() }];
    const perSecond = (grown: number): number => Math.round((SECOND_MS * grown) / (end.atMs - start.atMs));
    const rates = { rate: perSecond(end.writes - start.writes), readRate: perSecond(end.reads - start.reads) };
    this.#second = { ...rates, ...this.#ports.takeLatencies() };
    this.#start = end;
  }
}
