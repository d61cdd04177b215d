/**
 * The entry point of the thread that answers probes on `monitorListen` until the monitor itself can
 * (open/start-probes.ts). It is one piscina task.
 */
import { createServer } from 'node:http';
import type { MessagePort } from 'node:worker_threads';
import { bindServer } from '../src/api/net/bind-server.ts';

export interface ProbeTask {
  /** A string describes the current step of the start, and null ends the task. */
  control: MessagePort;
  host: string;
  port: number;
}

export function run({ control, host, port }: ProbeTask): Promise<void> {
  let starting = 'opening the data directory';
  const server = createServer((request, response) => {
    const path = request.url?.split('?')[0];
    if (path === '/') {
      response.writeHead(503, {
        'content-type': 'text/plain; charset=utf-8',
        'cache-control': 'no-store',
        refresh: '1',
      });
      response.end(`Synod is starting: ${starting}.\nThe dashboard will appear here.\n`);
      return;
    }
    const isLiveness = path === '/healthz';
    const body = isLiveness ? { ok: true } : { ready: false, withoutLeader: [], withoutSpace: [], starting };
    response.writeHead(isLiveness ? 200 : 503, { 'content-type': 'application/json', 'cache-control': 'no-store' });
    response.end(`${JSON.stringify(body)}\n`);
  });
  return new Promise((resolve) => {
    const end = (): void => {
      control.close();
      server.close(() => resolve());
      server.closeAllConnections();
    };
    const follow = (step: string | null): void => {
      if (step === null) end();
      else starting = step;
    };
    // The monitor reports an address that cannot be used.
    server.on('error', end);
    bindServer(server, { host, port }).then(
      () => control.on('message', follow),
      () => {},
    );
  });
}
