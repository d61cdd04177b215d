/** The context that is passed to HTTP route handlers. */
import type { ServedHandle } from '../served-handle.ts';
import type { HttpSessions } from './sessions.ts';

export interface RouteContext {
  target: ServedHandle;
  sessions: HttpSessions;
  payloadBytesMax: number;
  timeoutMs: number;
  /**
   * Extracts the key from a command or query. It is set only if the server knows the state machine's command format, as
   * it does for `kv`.
   */
  keyOfCommand?: ((command: Uint8Array) => string | undefined) | undefined;
  /** Returns the metrics of the HTTP endpoint itself, such as request counts, as Prometheus text. */
  ownMetrics(): string;
}
