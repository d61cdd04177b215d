/** What a cluster or node knows about the servers in front of it. They are closed together with their owner. */
import type { CredentialStatus } from '../status/credential-status.ts';
import type { Overview } from '../status/overview.ts';
import type { Sample } from '../status/prometheus.ts';

/** A node's listeners for clients. */
export interface NodeEndpoint {
  /** The URL of the HTTP listener. It is empty if only the Redis listener (`resp.listen`) is configured. */
  readonly url: string;
  readonly respUrl: string | undefined;
  /** True while a Redis command is in progress, which may need further calls to the node. */
  readonly isBusy: boolean;
  /** The state of the access file, and of the TLS files as the listeners use them. */
  readonly credentials?: CredentialStatus;
  /** Reloads the certificate files now. */
  reloadTls(): Promise<void>;
  /** Returns the listeners' counters as Prometheus text. */
  metrics(): string;
  /** Returns the same counters as samples. */
  samples(): Sample[];
  /** Closes the connections that speak RESP, as `close` does, and refuses new ones until `resume`. */
  suspend(withinMs: number): Promise<void>;
  /** Accepts such connections again, and forgets the shard count. */
  resume(): void;
  close(withinMs: number): Promise<void>;
}

/** The server for the dashboard, probes and metrics. */
export interface MonitorHandle {
  readonly url: string;
  /** The most recent overview. */
  readonly overview: Overview | undefined;
  close(withinMs: number): Promise<void>;
}
