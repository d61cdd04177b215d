/**
 * A transport node in its own process, for tests of links between processes. It is built like those of transport-kit,
 * and is controlled through IPC by test/support/links-suite.
 */
import { loadNative, NATIVE_LINK_UP } from '../../src/platform/addon/binding.ts';
import type { TransportData } from '../../src/transport/link/worker-protocol.ts';
import { type Arrival, TestNode } from './transport-kit.ts';

export type LinkNodeCommand =
  | { kind: 'open'; memberIndex: number; memberCount: number; overrides: Partial<TransportData>; isLossy: boolean }
  | { kind: 'address'; host: string; ports: number[] }
  | { kind: 'start' }
  /**
   * Sends frames of mixed sizes, numbered ("marked") consecutively from `first`. A `count` of -1 sends until the
   * process ends.
   */
  | { kind: 'send'; to: number; first: number; count: number }
  | { kind: 'status' }
  /** Overwrites the mailboxes of all peers with garbage, bypassing the link's protocol. */
  | { kind: 'scribble' };

/** What arrived from one member. */
export interface Received {
  count: number;
  last: number;
  /**
   * True if the frames of each stream arrived once, in the order in which they were sent. On a lossy link, which may
   * switch back from its sockets in the middle of a stream, the frames that were still in a socket may arrive late.
   */
  isInOrder: boolean;
}

export interface LinkNodeStatus {
  transports: string[];
  providers: string[];
  states: string[];
  linkNumbers: number[];
  received: Received[];
  warnings: string[];
}

const POLL_MS = 1;
/** An upper bound for native link handles, which count from 1 in each process. */
const HANDLES_MAX = 200;
const SIZES = [64, 128, 1024, 64 + 4096, 64 + 16_384, 64 + 65_536];

class LinkNode {
  readonly #node: TestNode;
  readonly #memberCount: number;
  readonly #received: Received[];
  readonly #lastOfLane: number[] = [];
  readonly #lastLateOfLane: number[] = [];
  readonly #seen = new Set<string>();
  readonly #sending: Promise<void>[] = [];
  readonly #isLossy: boolean;

  constructor(node: TestNode, memberCount: number, isLossy: boolean) {
    this.#isLossy = isLossy;
    this.#node = node;
    this.#memberCount = memberCount;
    this.#received = Array.from({ length: memberCount }, () => ({ count: 0, last: -1, isInOrder: true }));
    setInterval(() => this.#poll(), POLL_MS);
  }

  start(): void {
    this.#node.start();
  }

  readdress(host: string, ports: number[]): void {
    ports.forEach((port, member) => {
      if (member !== this.#node.data.memberIndex) this.#node.built.links.readdress(member, host, port);
    });
  }

  /** Waits for earlier calls, which could otherwise be overtaken while they wait for space in a ring. */
  send(to: number, first: number, count: number): Promise<void> {
    this.#sending[to] = Promise.resolve(this.#sending[to]).then(() => this.#sendNow(to, first, count));
    return this.#sending[to];
  }

  #sendNow(to: number, first: number, count: number): Promise<void> {
    let mark = first;
    return new Promise((resolve) => {
      const more = (): void => {
        while (mark !== first + count && this.#node.send(to, mark & 1, mark, SIZES[mark % SIZES.length])) mark += 1;
        if (mark === first + count) resolve();
        else setTimeout(more, POLL_MS);
      };
      more();
    });
  }

  status(): LinkNodeStatus {
    this.#poll();
    const links = Array.from({ length: this.#memberCount }, (_, member) => this.#node.link(member));
    return {
      transports: links.map(({ transport }) => transport),
      providers: links.map(({ provider }) => provider),
      states: links.map(({ state }) => state),
      linkNumbers: links.map(({ linkNumber }) => linkNumber),
      received: this.#received,
      warnings: this.#node.messages.flatMap((message) => (message.kind === 'warning' ? [message.message] : [])),
    };
  }

  scribble(): number {
    const { binding } = loadNative('required');
    let writes = 0;
    for (let link = 1; link < HANDLES_MAX; link++) {
      if (binding?.linkState(link) !== NATIVE_LINK_UP) continue;
      for (let offset = 0; offset < 4096; offset += 64) {
        if (binding.linkScribble(link, offset, new Uint8Array(64).fill(0xa5)) >= 0) writes += 1;
      }
    }
    return writes;
  }

  #poll(): void {
    this.#node.poll();
    for (const arrival of this.#node.arrivals.splice(0)) this.#note(arrival);
  }

  #note({ from, mark }: Arrival): void {
    const received = this.#received[from] as Received;
    // The streams can overtake each other, so order is checked per stream. A frame's size determines its stream.
    const lane = from * 2 + (mark % SIZES.length === 0 ? 0 : 1);
    const isLate = mark <= (this.#lastOfLane[lane] ?? -1);
    const lastOf = isLate && this.#isLossy ? this.#lastLateOfLane : this.#lastOfLane;
    if (mark <= (lastOf[lane] ?? -1) || this.#seen.has(`${from} ${mark}`)) received.isInOrder = false;
    lastOf[lane] = mark;
    this.#seen.add(`${from} ${mark}`);
    received.count += 1;
    received.last = Math.max(received.last, mark);
  }
}

let node: LinkNode | undefined;

async function obey(command: LinkNodeCommand): Promise<unknown> {
  switch (command.kind) {
    case 'open': {
      const { memberIndex, memberCount, overrides } = command;
      const opened = new TestNode({ memberIndex, memberCount, overrides });
      await opened.open();
      node = new LinkNode(opened, memberCount, command.isLossy);
      return opened.port;
    }
    case 'start':
      return node?.start();
    case 'address':
      return node?.readdress(command.host, command.ports);
    case 'send':
      return node?.send(command.to, command.first, command.count);
    case 'status':
      return node?.status();
    case 'scribble':
      return node?.scribble();
  }
}

process.on('message', ({ id, command }: { id: number; command: LinkNodeCommand }) => {
  obey(command).then(
    (result) => process.send?.({ id, result }),
    (error: unknown) => process.send?.({ id, error: String(error) }),
  );
});
process.on('disconnect', () => process.exit(0));
