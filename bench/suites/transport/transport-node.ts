/**
 * One of the two nodes of the transport benchmark; the other runs in the process transport-peer.ts. The transport
 * code and the code that feeds it frames normally have separate threads. Here both run on the caller's event loop, so
 * that the cases differ only in their transport.
 */
import { MessageChannel } from 'node:worker_threads';
import { PEER_CONTROL_RING_BYTES, PEER_RING_BYTES } from '../../../src/base/limits.ts';
import { ACCEPT, HEARTBEAT } from '../../../src/paxos/message.ts';
import { AtomicsWaker } from '../../../src/rings/doorbell.ts';
import { TYPE_FRAME, WORKER_STOP_WORD, WORKER_WORDS } from '../../../src/rings/layout.ts';
import { createRing } from '../../../src/rings/ring.ts';
import {
  FRAME_HEADER_BYTES,
  FRAME_TYPE_WORD,
  FRAME_VALUE_CRC_WORD,
  FRAME_VALUE_LENGTH_WORD,
} from '../../../src/transport/frame.ts';
import type { TransportData } from '../../../src/transport/link/worker-protocol.ts';
import { createLinkStatus, readLinkStatus } from '../../../src/transport/link-status.ts';
import { RingTransport } from '../../../src/transport/ring-transport.ts';
import type { TlsFiles } from '../../../src/transport/tls/checks.ts';
import type { FrameHandler } from '../../../src/transport/transport.ts';
import { type BuiltTransport, buildTransport } from '../../../src/transport/worker/build.ts';

export const HOST = '127.0.0.1';

export interface Carrier {
  transport: TransportData['transport'];
  provider: TransportData['rdmaProvider'];
  tls: TlsFiles | undefined;
}

export class BenchNode {
  readonly end: RingTransport;
  readonly #data: TransportData;
  readonly #peer: number;
  #built: BuiltTransport | undefined = undefined;
  #run: Promise<void> | undefined = undefined;

  constructor(memberIndex: number, carrier: Carrier) {
    this.#peer = 1 - memberIndex;
    this.#data = dataOf(memberIndex, carrier);
    const { workers, block, linkStatus } = this.#data;
    const links = workers.flatMap((worker) =>
      worker.links.map((link) => ({ ...link, peerBlock: block, wakeKind: 'eventLoop' as const, linkStatus })),
    );
    this.end = new RingTransport(links, (memory) => new AtomicsWaker(memory));
  }

  /** Starts listening, and returns the port. */
  async listen(): Promise<number> {
    this.#built = await buildTransport(this.#data, () => {});
    return this.#built.ready.kind === 'ready' ? this.#built.ready.port : 0;
  }

  async meet(port: number): Promise<void> {
    this.#built?.links.readdress(this.#peer, HOST, port);
    this.#run = this.#built?.agent.run();
    const { transport, tls } = this.#data;
    const wanted = transport === 'tcp' && tls !== undefined ? 'tls' : transport;
    while (this.link.state !== 'up' || this.link.transport !== wanted) await nextTurn();
  }

  get link(): ReturnType<typeof readLinkStatus> {
    return readLinkStatus(this.#data.linkStatus, this.#peer);
  }

  /**
   * Queues a frame of `size` bytes for the other node, with `mark` as a tag that the receiver can read. Returns false
   * if the ring buffer is full. Call `flush` afterwards to wake the transport.
   */
  offer(mark: number, size: number): boolean {
    const { end } = this;
    const isBulk = size > FRAME_HEADER_BYTES;
    const offset = end.claim(this.#peer, size, isBulk);
    if (offset < 0) return false;
    const word = offset >> 2;
    end.outWords.fill(0, word + FRAME_TYPE_WORD, word + FRAME_HEADER_BYTES / 4);
    end.outWords[word + FRAME_TYPE_WORD] = (TYPE_FRAME << 24) | ((isBulk ? ACCEPT : HEARTBEAT) << 8) | (1 - this.#peer);
    end.outWords[word + FRAME_VALUE_LENGTH_WORD] = size - FRAME_HEADER_BYTES;
    end.outWords[word + FRAME_VALUE_CRC_WORD] = mark;
    end.publish();
    return true;
  }

  flush(): void {
    this.end.flush();
  }

  poll(handler: FrameHandler): number {
    return this.end.poll(handler, 1 << 16);
  }

  async close(): Promise<void> {
    Atomics.store(new Int32Array(this.#data.block), WORKER_STOP_WORD, 1);
    this.#built?.agent.wake();
    await this.#run;
    this.#built?.close();
    this.#data.control.close();
  }
}

export const markOf = (words: Int32Array, offset: number): number => words[(offset >> 2) + FRAME_VALUE_CRC_WORD];

export function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

function dataOf(memberIndex: number, { transport, provider, tls }: Carrier): TransportData {
  const block = new SharedArrayBuffer(WORKER_WORDS * 4);
  const link = {
    memberIndex: 1 - memberIndex,
    outboundBulk: createRing(PEER_RING_BYTES),
    outboundControl: createRing(PEER_CONTROL_RING_BYTES),
    inboundBulk: createRing(PEER_RING_BYTES),
    inboundControl: createRing(PEER_CONTROL_RING_BYTES),
  };
  return {
    ownerEpoch: 1,
    memberIndex,
    nodeId: memberIndex + 1,
    clusterId: 1,
    incarnation: memberIndex + 1,
    bootCounter: 1,
    shards: 1,
    members: [0, 1].map((member) => ({
      memberIndex: member,
      nodeId: member + 1,
      host: HOST,
      port: 0,
      incarnation: 0,
      bootCounter: 0,
    })),
    listen: { host: HOST, port: 0 },
    tls,
    insecureTransport: false,
    transport,
    rdmaProvider: provider,
    workers: [{ workerIndex: 0, groups: [0], block: new SharedArrayBuffer(WORKER_WORDS * 4), links: [link] }],
    block,
    linkStatus: createLinkStatus(),
    control: new MessageChannel().port1,
    seed: 1 + memberIndex,
    native: 'auto',
  };
}
