/** Proxies whose connections share one slow uplink in equal parts, as those of a client on a slow line do. Replies are fast. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

const TICK_MS = 20;

interface Flow {
  near: Socket;
  far: Socket;
  queued: Buffer;
}

export class SharedUplink implements Disposable {
  readonly #flows = new Set<Flow>();
  readonly #servers: Server[] = [];
  readonly #timer: NodeJS.Timeout;

  constructor(bytesPerSecond: number) {
    let lastMs = performance.now();
    this.#timer = setInterval(() => {
      const elapsedMs = performance.now() - lastMs;
      lastMs += elapsedMs;
      this.#send((bytesPerSecond * elapsedMs) / 1000);
    }, TICK_MS);
  }

  /** Returns a URL that leads to `url` over the uplink. */
  async proxy(url: string): Promise<string> {
    const server = createServer({ noDelay: true }, (near) => {
      const far = connect({ host: '127.0.0.1', port: Number(new URL(url).port), noDelay: true });
      const flow = { near, far, queued: Buffer.alloc(0) };
      this.#flows.add(flow);
      const end = (): void => this.#end(flow);
      near.on('data', (data: Buffer) => (flow.queued = Buffer.concat([flow.queued, data])));
      near.on('error', end).on('close', end);
      far.on('error', end).pipe(near);
    });
    this.#servers.push(server);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return url.replace(/\d+$/, `${(server.address() as AddressInfo).port}`);
  }

  /** The shortest queues go first, so that the others get the share that they leave unused. */
  #send(bytes: number): void {
    const flows = [...this.#flows].sort((left, right) => left.queued.length - right.queued.length);
    let left = bytes;
    for (const [at, flow] of flows.entries()) {
      const part = flow.queued.subarray(0, Math.max(0, Math.ceil(left / (flows.length - at))));
      if (part.length > 0) flow.far.write(part);
      flow.queued = flow.queued.subarray(part.length);
      left -= part.length;
    }
  }

  #end(flow: Flow): void {
    this.#flows.delete(flow);
    flow.near.destroy();
    flow.far.destroy();
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
    for (const flow of this.#flows) this.#end(flow);
    for (const server of this.#servers) server.close();
  }
}
