/** The floor of the HTTP API: a process with a `node:http` server that keeps a Map and writes no log. Its argument is the port. */
import { createServer, type ServerResponse } from 'node:http';

const EVENTS_LENGTH_MAX = 16_000;
const values = new Map<string, Buffer>();

async function sendEvents(response: ServerResponse, prefix: string): Promise<void> {
  let text = '';
  let revision = 0;
  for (const [key, value] of values) {
    if (!key.startsWith(`/kv/${prefix}`)) continue;
    text += `id: ${++revision}\nevent: put\ndata: ${JSON.stringify({ key, revision, value: value.toString() })}\n\n`;
    if (text.length < EVENTS_LENGTH_MAX) continue;
    await new Promise((resolve) => response.write(text, resolve));
    text = '';
  }
  response.write(`${text}event: ready\ndata: {}\n\n`);
}

createServer((request, response) => {
  const { method, url = '' } = request;
  const answer = (status: number, body: Buffer | string): void =>
    void response.writeHead(status, { 'content-length': body.length }).end(body);
  if (url.startsWith('/watch')) void sendEvents(response, url.slice(url.lastIndexOf('=') + 1));
  else if (method === 'GET') answer(values.has(url) ? 200 : 404, values.get(url) ?? '{}');
  else {
    const chunks: Buffer[] = [];
    request.on('data', (chunk: Buffer) => chunks.push(chunk));
    request.on('end', () => {
      const body = Buffer.concat(chunks);
      values.set(url, method === 'PUT' ? body : Buffer.from(JSON.stringify(JSON.parse(body.toString()))));
      answer(200, '{}');
    });
  }
}).listen(Number(process.argv[2]), '127.0.0.1');
