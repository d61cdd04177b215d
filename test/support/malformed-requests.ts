/** What a broken or unfriendly client can send to a server of the manual. Each server must still run afterwards. */
import { connect } from 'node:net';

const METHODS = ['GET', 'HEAD', 'PUT', 'POST', 'DELETE', 'OPTIONS', 'CONNECT', 'BREW'];
const TARGETS = ['*', '//', '/%', '/%ff', '/%00', '/{a}', '/\xff', 'http://[', `/${'a'.repeat(9000)}`, '/__proto__'];
const HOSTS = ['', '1.2.3.4.5', '[', 'a:99999', 'a b', 'a@', '%', '\xff', 'a/?connectionParams=1#'];
const HEADERS = [
  ...['cookie: session=%', `cookie: session=${'-'.repeat(36)}`, 'cookie: connect.sid=j:{; sessionId=s:.', 'origin: ['],
  ...['idempotency-key:', 'idempotency-key: \xff', `idempotency-key: ${'a'.repeat(9000)}`, `a: ${'a'.repeat(99_000)}`],
  ...[
    'content-length: -1',
    'content-type: ;',
    'transfer-encoding: a',
    'expect: a',
    'connection: upgrade\r\nupgrade: a',
  ],
  ...['sec-websocket-protocol: ,', 'sec-websocket-extensions: ;', 'sec-websocket-version: a', 'x-forwarded-host: ['],
];
const VALUES = [
  ...['', '{', 'null', '1', '"\\ud800"', '[null]', '\xff', '{"__proto__":{"type":1}}', '{"type":"constructor"}'],
  ...['{"type":{"toString":1}}', '{"id":{},"method":"mutation"}', '{"id":1,"method":"mutation","params":null}'],
  '{"id":1,"method":"subscription","params":{"path":"__proto__"}}',
  `${'['.repeat(4000)}${']'.repeat(4000)}`,
  `${'['.repeat(30_000)}${']'.repeat(30_000)}`,
];

const request = (line: string, host: string, headers: string[], body = ''): string =>
  [`${line} HTTP/1.1`, `host: ${host}`, ...headers, '', body].join('\r\n');

/** A WebSocket frame whose mask is zero. `first` holds the flags and the opcode. */
function frame(first: number, payload: string): string {
  const { length } = payload;
  const size = length < 126 ? [0x80 | length] : [0xfe, length >> 8, length & 0xff];
  return String.fromCharCode(first, ...size, 0, 0, 0, 0) + payload;
}

/** Sends one text on a connection of its own, and ends that at once or resets it at the first byte of the answer. */
function deliver(port: number, text: string, waitsForAnswer: boolean): Promise<void> {
  const socket = connect(port, '127.0.0.1').on('error', () => {});
  if (waitsForAnswer) socket.once('data', () => socket.resetAndDestroy()).write(text, 'latin1');
  else socket.end(text, 'latin1', () => socket.destroy());
  return new Promise((resolve) => socket.on('close', () => resolve()));
}

async function deliverAll(port: number, whole: string[], partial: string[]): Promise<void> {
  for (const text of whole) await deliver(port, text, true);
  for (const text of [...whole, ...partial]) await deliver(port, text, false);
}

/** `routes` are the server's own, such as `PUT /orders/a`. */
export function sendMalformedRequests(port: number, routes: string[]): Promise<void> {
  const host = `127.0.0.1:${port}`;
  const json = (length: number): string[] => ['content-type: application/json', `content-length: ${length}`];
  const whole = [
    '\x16\x03\x01\x00\x00',
    ...TARGETS.flatMap((target) => ['GET', 'POST'].map((method) => request(`${method} ${target}`, host, []))),
    ...routes.flatMap((route) => [
      `${route} HTTP/1.0\r\n\r\n`,
      request(route, host, []).repeat(20),
      request(route, host, ['transfer-encoding: chunked'], 'z\r\n'),
      ...METHODS.map((method) => request(route.replace(/\w+/, method), host, [])),
      ...HOSTS.map((each) => request(route, each, [])),
      ...HEADERS.map((header) => request(route, host, [header])),
      ...VALUES.map((body) => request(route, host, json(body.length), body)),
    ]),
  ];
  const partial = routes.flatMap((route) => [route, request(route, host, json(2 ** 40), '{')]);
  return deliverAll(port, whole, partial);
}

/** Each handshake is right except for one part, or is followed by a wrong frame. `more` has further headers. */
export function sendMalformedHandshakes(port: number, path: string, more: string[]): Promise<void> {
  const host = `127.0.0.1:${port}`;
  const key = `sec-websocket-key: ${Buffer.alloc(16).toString('base64')}`;
  const headers = ['connection: upgrade', 'upgrade: websocket', 'sec-websocket-version: 13', key, ...more];
  const line = `GET ${path}`;
  const frames = [
    ...VALUES.flatMap((value) => [frame(0x81, value), frame(0x82, value)]),
    ...[0x00, 0x09, 0x80, 0x83, 0x88, 0xf1].map((first) => frame(first, 'a')),
    '\x81\x01a',
    `\x81${'\xff'.repeat(13)}`,
  ];
  const whole = [
    request(line, host, headers).replace(/1\.1\r\nhost: .*/, '1.0'),
    ...METHODS.map((method) => request(`${method} ${path}`, host, headers)),
    ...[...TARGETS, `${path}?connectionParams=1`].map((target) => request(`GET ${target}`, host, headers)),
    ...HOSTS.map((each) => request(line, each, headers)),
    ...HEADERS.map((header) => request(line, host, [...headers, header])),
    ...headers.map((_, i) => request(line, host, headers.toSpliced(i, 1))),
    ...frames.map((each) => request(line, host, headers, each)),
  ];
  return deliverAll(port, whole, []);
}
