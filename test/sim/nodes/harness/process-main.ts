/** The child process of a `ProcessHost`. It runs a node or a tool for its parent, and ends with it. */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import type { NodeStatus } from '../../../../src/api/status/status.ts';
import type { NodeOptions } from '../../../../src/config/index.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { openNode } from '../../../../src/open/open-node.ts';
import { type Call, perform } from './calls.ts';
import { executeTool } from './tools.ts';

const STATUS_MS = 100;
const DISK_CHANGES = ['fsyncSync', 'mkdirSync', 'renameSync', 'rmSync', 'writeSync'] as const;

export interface Request {
  id: number;
  name: keyof typeof REQUESTS;
  args: unknown[];
}

/** A reply to the request `id`, a log line, or just the status. */
export interface Report {
  id?: number;
  result?: unknown;
  error?: { code: string; message: string };
  log?: string;
  status?: NodeStatus | undefined;
}

let node: Node | undefined;
let isClosed = false;

function report(message: Report): void {
  if (process.connected) process.send?.(message, () => {});
}

const REQUESTS = {
  /** Is answered once this process has loaded its modules. */
  ping(): void {},
  /** Kills this process before its main thread changes the disk for the `count`th time. */
  cut(count: number): void {
    let left = count;
    for (const name of DISK_CHANGES) {
      const change = fs[name] as (...args: unknown[]) => unknown;
      const counted = (...args: unknown[]) => (--left === 0 ? process.kill(process.pid, 'SIGKILL') : change(...args));
      Object.assign(fs, { [name]: counted });
    }
    syncBuiltinESMExports();
  },
  async open(options: NodeOptions): Promise<void> {
    const log = (_fields: object, text: string): void => report({ log: text });
    node = await openNode({ ...options, logger: { debug: () => {}, info: log, warn: log, error: log } });
    setInterval(() => report({ status: node?.status() }), STATUS_MS).unref();
  },
  call: (method: 'backup', args: [string]) => node?.[method](...args),
  perform: (calls: Call[]) => perform(node as Node, calls),
  tool: executeTool,
  async close(): Promise<void> {
    await node?.close();
    isClosed = true;
    process.channel?.unref();
  },
};

process.on('message', async ({ id, name, args }: Request) => {
  try {
    const result = await (REQUESTS[name] as (...args: unknown[]) => unknown)(...args);
    report({ id, result, status: isClosed ? undefined : node?.status() });
  } catch (error) {
    const { code = 'ERR_SYNOD_INVARIANT', message } = error as Error & { code?: string };
    report({ id, error: { code, message } });
  }
});
process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'));
