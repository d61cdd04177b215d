/** Mutations of connections between nodes: authentication, validation, and the release of buffers. */
import { type Mutation, m } from './mutation.ts';

export const TRANSPORT_MUTATIONS: readonly Mutation[] = [
  m(
    'transport/channel/burst-reader',
    'this.#bulk.crc32c(this.body, 0, length) === this.header.bodyCrc',
    'true',
    'a body is believed without its checksum',
    ['burst-reader'],
  ),
  m('transport/channel/burst', 'if (length > burstBytesMax(this.lane))', 'if (false)', 'a length without limit', [
    'transport/channel/burst.',
  ]),
  m(
    'transport/channel/burst',
    'if (words[SEQUENCE_WORD] !== this.sequence)',
    'if (false)',
    'a burst may come twice or be missing',
    ['transport/channel/burst.'],
  ),
  m(
    'transport/channel/burst',
    'if (words[LINK_WORD] !== this.link)',
    'if (false)',
    'bursts of another connection count (S24)',
    ['transport/channel/burst.'],
  ),
  m('transport/connection/hello', 'if (hello.clusterId !== self.clusterId)', 'if (false)', 'any cluster is ours', [
    'transport/connection/hello',
  ]),
  m(
    'transport/connection/hello',
    'if (bootCounter < expected.bootCounter)',
    'if (false)',
    'an old copy is welcome (S13)',
    ['transport/connection/hello'],
  ),
  m(
    'transport/connection/hello',
    'Math.max(member.bootCounter, bootCounter)',
    'bootCounter - bootCounter',
    'the highest boot counter is not kept (S13)',
    ['transport/link/manager'],
  ),
  m(
    'transport/connection/handshake',
    'this.line.isNode(hello.nodeId)',
    'true',
    'a certificate of one node serves another',
    ['transport/connection/handshake'],
  ),
  m(
    'transport/tls/identity',
    'includes(name.toLowerCase())',
    'some((own) => own.startsWith(name.toLowerCase()))',
    'node 31 passes for node 3',
    ['transport/tls/identity'],
  ),
  m('transport/frame-validation', '(type & 0xff) !== from || ', '', 'a member speaks for others', [
    'transport/frame-validation',
  ]),
  m(
    'transport/link/stream-sender',
    'if (channel !== this.#channel) {\n            if (this.#flights.length > 0)\n                return 0;',
    'if (channel !== this.#channel) {',
    'a lane changes its channel while the old one still reads the ring',
    ['transport/link/stream-sender'],
  ),
  m(
    'transport/link/stream-sender',
    'release(channel, size) {\n        if (channel !== this.#channel)\n            return;',
    'release(channel, size) {',
    'a dead channel frees what the living one still reads',
    ['transport/link/stream-sender'],
  ),
  m(
    'platform/memory/ring-range',
    'this.cursor = (this.cursor + size) | 0;\n        return size;',
    'this.cursor = (this.cursor + size) | 0;\n        Atomics.store(this.words, RING_HEAD_WORD, this.cursor);\n        return size;',
    'bytes are given back when they are read, not when they were sent',
    ['ring-range'],
  ),
  m(
    'transport/channel/socket-channel',
    'if (this.#bytesInFlight === 0 && this.#stream.writable',
    'if (this.#stream.writable',
    'ring bytes leave after they were given back',
    ['socket-channel'],
  ),
  m(
    'transport/ring-transport',
    'if (link === undefined || !link.isUp())',
    'if (link === undefined)',
    'frames wait for a link that is down (S24)',
    ['transport/ring-transport'],
  ),
  m(
    'transport/link/frame-router',
    'if (now - target.fullSinceMs < (lane === STREAM_CONTROL ? STALL_CONTROL_MS : STALL_BULK_MS))\n            return false;',
    '',
    'a full ring drops at once',
    ['frame-router'],
  ),
  m('transport/link/frame-router', 'target.fullSinceMs = -1;', '', 'a worker that was full once has no patience left', [
    'frame-router',
  ]),
];
