/**
 * The messages between `synod node` and the thread that runs its node (workers/node-worker.ts), and what both report
 * about an open node.
 */
import type { MessagePort } from 'node:worker_threads';
import type { AccessEntry, NodeConfig } from '../config/index.ts';
import type { NodeResources, PipedFiles } from '../coordinator/workers/thread-sharing.ts';
import type { TlsFiles } from '../transport/tls/checks.ts';
import type { Node } from './node.ts';

export interface NodeTaskData {
  ownerEpoch: number;
  /** Any message on this port closes the node. */
  control: MessagePort;
  block: SharedArrayBuffer;
  config: NodeConfig;
  piped: PipedFiles;
  certificates?: TlsFiles['working'];
  access?: readonly AccessEntry[] | undefined;
}

export type NodeTaskMessage =
  | { kind: 'ready'; opened: OpenedNode; piped: PipedFiles }
  | { kind: 'error'; code: string; message: string }
  | { kind: 'log'; level: 'info' | 'warn' | 'error'; fields: object; text: string }
  | { kind: 'resources'; resources: NodeResources }
  | { kind: 'certificates'; working: TlsFiles['working'] }
  | { kind: 'access'; entries: readonly AccessEntry[] }
  | { kind: 'closed'; failure?: string };

/** The line that `synod node --json` prints once the node is open. */
export type OpenedNode = ReturnType<typeof describeOpened>;

export function describeOpened(node: Node) {
  const { id, listen, durability, workers } = node.status();
  const [worker] = workers;
  return {
    node: id,
    pid: process.pid,
    listen: listen ?? null,
    client: node.clientUrl ?? null,
    resp: node.respUrl ?? null,
    monitor: node.monitor?.url ?? null,
    durability,
    device: worker?.device ?? null,
    durable: worker?.durable ?? false,
  };
}
