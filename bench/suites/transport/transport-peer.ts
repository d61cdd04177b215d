/**
 * The second process of the transport benchmark. At the parent's request over IPC, it runs either a Synod transport
 * node or a plain TCP server. Both respond only to messages that ask for a response.
 */
import { createServer, type Socket } from 'node:net';
import { BenchNode, type Carrier, HOST, markOf, nextTurn } from './transport-node.ts';

/**
 * If a frame's `mark` field has this bit set, the peer responds. The other bits give the response size in units of 64
 * bytes.
 */
export const ANSWER_BIT = 1 << 30;

export type PeerCommand = { kind: 'node'; carrier: Carrier; port: number } | { kind: 'echo' };

async function runNode(carrier: Carrier, port: number): Promise<void> {
  const node = new BenchNode(1, carrier);
  process.send?.(await node.listen());
  await node.meet(port);
  const answers: number[] = [];
  for (;;) {
    node.poll((words, _bytes, offset) => {
      const mark = markOf(words, offset);
      if ((mark & ANSWER_BIT) !== 0) answers.push(mark & ~ANSWER_BIT);
    });
    while (answers.length > 0 && node.offer(0, answers[0] * 64)) answers.shift();
    node.flush();
    await nextTurn();
  }
}

/**
 * Runs the plain TCP server that serves as a baseline. Each message starts with two 32-bit integers: its own size, and
 * the size of the response that it asks for (0 for none).
 */
function runEcho(): void {
  const server = createServer({ noDelay: true }, (socket) => echo(socket));
  server.listen(0, HOST, () => {
    const address = server.address();
    process.send?.(typeof address === 'object' ? address?.port : 0);
  });
}

function echo(socket: Socket): void {
  let header = Buffer.alloc(0);
  let left = 0;
  let answer = 0;
  socket.on('error', () => {});
  socket.on('data', (chunk: Buffer) => {
    for (let at = 0; at < chunk.length;) {
      if (left === 0) {
        const taken = chunk.subarray(at, at + 8 - header.length);
        header = Buffer.concat([header, taken]);
        at += taken.length;
        if (header.length < 8) return;
        left = header.readInt32LE(0) - 8;
        answer = header.readInt32LE(4);
        header = Buffer.alloc(0);
      }
      const skipped = Math.min(left, chunk.length - at);
      at += skipped;
      left -= skipped;
      if (left === 0 && answer > 0) socket.write(Buffer.alloc(answer));
    }
  });
}

process.on('message', (command: PeerCommand) => {
  if (command.kind === 'echo') runEcho();
  else void runNode(command.carrier, command.port);
});
process.on('disconnect', () => process.exit(0));
