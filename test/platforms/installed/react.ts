/**
 * `npm run verify -- react`: follows the guide to a live React page with its own commands, and the packed
 * package. It uses the page in real browsers, also behind a proxy, and while the server restarts, crashes and hangs.
 */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { sendMalformedHandshakes, sendMalformedRequests } from '../../support/malformed-requests.ts';
import { launchChromium } from './browser.ts';
import { behindHttps } from './https-proxy.ts';
import { install, pack, ROOT, run } from './kit.ts';

const PORT = 19_320;
const ORIGIN = `http://127.0.0.1:${PORT}`;
const BOB = '/trpc/name=bob&team=acme';
const ROOMS = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];
const MARKUP = '<img src=x onerror=alert(1)> & "ü"';

const guide = readFileSync(join(ROOT, 'src/docs/react.md'), 'utf8');
const commands = (/```sh\n(.*?)\n```/s.exec(guide) as string[])[1].split('\n');
const serve = commands.pop() as string;

const folder = mkdtempSync(join(tmpdir(), 'synod-react-'));
const project = join(folder, 'rooms');
const browser = await launchChromium();
const pageErrors: Error[] = [];
const socketsOpened = new Map<Page, number>();
let server: ChildProcess | undefined;
let serverErrors = '';

async function startServer(command = serve, origin?: string): Promise<void> {
  const env = { ...process.env, HOST: undefined, ORIGIN: origin, PORT: `${PORT}` };
  const child = spawn('sh', ['-c', `exec ${command}`], { cwd: project, env });
  server = child;
  child.stderr.on('data', (text) => {
    serverErrors += text;
  });
  const [line] = await Promise.race([once(child.stdout, 'data'), once(child, 'close')]);
  assert.equal(`${line}`, `The rooms are at ${origin ?? ORIGIN}\n`, serverErrors);
}

async function stopServer(signal: NodeJS.Signals): Promise<void> {
  assert.ok(server?.kill(signal));
  const ending = await once(server as ChildProcess, 'close', { signal: AbortSignal.timeout(60_000) });
  assert.deepEqual(ending, signal === 'SIGKILL' ? [null, signal] : [0, null], serverErrors);
}

const roomOf = (page: Page, room: number) => page.getByRole('group', { name: `Room ${room}`, exact: true });
const expectRoom = (page: Page, room: number, text: string, role: 'status' | 'alert' = 'status') =>
  roomOf(page, room)
    .getByRole(role)
    .and(page.getByText(text, { exact: true }))
    .waitFor();

async function book(page: Page, room: number, topic: string): Promise<void> {
  await roomOf(page, room).getByLabel('Topic').fill(topic);
  await roomOf(page, room).getByRole('button', { name: 'Book' }).click();
}

/** Waits until the room's command is answered, and checks that it has succeeded. */
async function expectAccepted(page: Page, room: number): Promise<void> {
  await roomOf(page, room).getByRole('button', { name: 'Release', disabled: false }).waitFor();
  assert.equal(await roomOf(page, room).getByRole('alert').textContent(), '');
}

async function signIn(name: string, prepare?: (page: Page) => Promise<void>): Promise<Page> {
  const context = await browser.newContext();
  context.on('weberror', (error) => pageErrors.push(error.error()));
  const page = await context.newPage();
  // As at an http: origin other than the loopback address.
  if (name === 'bob') await page.addInitScript('delete Crypto.prototype.randomUUID');
  await prepare?.(page);
  await page.goto(ORIGIN);
  page.on('websocket', () => socketsOpened.set(page, (socketsOpened.get(page) ?? 0) + 1));
  await page.getByRole('link', { name }).click();
  await page
    .getByRole('status')
    .first()
    .getByText(/^(Free|\w+: )/)
    .waitFor();
  return page;
}

interface Reply {
  error?: { message: string; data: object };
  closed?: number;
}

/** Sends one request on a WebSocket of its own, as a program other than the page might. */
function request(page: Page, method: string, path: string, input: unknown): Promise<Reply> {
  return page.evaluate(`new Promise((resolve) => {
    const socket = new WebSocket('ws://127.0.0.1:${PORT}${BOB}');
    socket.onopen = () => socket.send(JSON.stringify(${JSON.stringify({ id: 1, method, params: { path, input } })}));
    socket.onmessage = ({ data }) => { resolve(JSON.parse(data)); socket.close(); };
    socket.onclose = ({ code }) => resolve({ closed: code });
  })`);
}

/** Returns the status with which the server answers a WebSocket's handshake. */
async function handshake(more: Record<string, string>, path = BOB): Promise<number> {
  const key = { 'sec-websocket-version': '13', 'sec-websocket-key': Buffer.alloc(16).toString('base64') };
  const sent = get(ORIGIN + path, { headers: { connection: 'upgrade', upgrade: 'websocket', ...key, ...more } });
  const [response] = await Promise.race([once(sent, 'response'), once(sent, 'upgrade')]);
  response.socket.destroy();
  return response.statusCode;
}

function checkTypes(): void {
  const machine = readFileSync(join(project, 'rooms.ts'), 'utf8');
  const changed = machine.replace(
    "state.get<Booking>('booking') ?? null",
    "state.get<{ by: string }>('booking') ?? null",
  );
  writeFileSync(join(project, 'rooms.ts'), changed);
  const { stdout } = spawnSync('node_modules/.bin/tsc', ['--noEmit'], { cwd: project, encoding: 'utf8' });
  assert.match(stdout, /^page\.tsx\(.*: Property 'topic' does not exist on type '\{ by: string; \}'\.\n$/);
  writeFileSync(join(project, 'rooms.ts'), machine);
}

async function checkHooks(ann: Page, bob: Page, cy: Page): Promise<void> {
  for (const room of ROOMS) {
    await expectRoom(ann, room, 'Free');
    await book(ann, room, MARKUP);
    await expectRoom(ann, room, `ann: ${MARKUP}`);
    if (room < 10) await expectRoom(bob, room, `ann: ${MARKUP}`);
  }
  assert.equal(await bob.locator('img').count(), 0);
  await bob.getByText('Room 10: This room is for managers.').waitFor();

  await book(bob, 1, 'Lunch');
  await expectRoom(bob, 1, 'ann had already booked this room.', 'alert');
  assert.equal(await bob.evaluate("getComputedStyle(document.querySelector('[role=alert]')).fontWeight"), '700');
  for (const control of await roomOf(bob, 1).locator('input, button').all())
    assert.ok(((await control.boundingBox())?.height ?? 0) >= 44);
  await roomOf(bob, 1).getByRole('button', { name: 'Release' }).click();
  await expectRoom(bob, 1, "The booking was ann's.", 'alert');
  await book(cy, 1, 'Another team');
  await expectRoom(cy, 1, 'cy: Another team');
  await expectRoom(cy, 2, 'Free');

  for (const room of ROOMS.slice(1)) {
    await roomOf(ann, room).getByRole('button', { name: 'Release' }).click();
    await expectRoom(ann, room, 'Free');
  }
  assert.deepEqual([...socketsOpened.values()], [1, 1, 1]);
}

async function checkGuards(bob: Page): Promise<void> {
  const booking = (input: object) =>
    request(bob, 'mutation', 'book', { id: randomUUID(), room: 2, topic: 'a', ...input });
  assert.deepEqual((await booking({ room: 1 })).error?.data, { reason: 'TAKEN' });
  assert.deepEqual((await booking({ room: 1, id: 'used' })).error?.data, { reason: 'TAKEN' });
  assert.deepEqual((await booking({ room: 1, id: 'used', topic: 'b' })).error?.data, { reason: 'CONFLICT' });
  assert.deepEqual((await booking({ room: 10 })).error?.data, { reason: 'FORBIDDEN' });
  for (const input of [{ room: 11 }, { room: '{zeta}room:1' }, { topic: ' ' }, { topic: 'a'.repeat(101) }, { id: '' }])
    assert.deepEqual((await booking(input)).error?.data, { reason: 'BAD_REQUEST' });
  assert.deepEqual((await request(bob, 'subscription', 'room', '10')).error?.data, { reason: 'BAD_REQUEST' });

  const cookie = `session=${(await bob.context().cookies())[0].value}`;
  assert.equal(await handshake({ cookie, origin: ORIGIN }), 101);
  assert.equal(await handshake({ cookie, origin: `http://127.0.0.1:${PORT + 1}` }), 401);
  assert.equal(await handshake({ cookie }), 401);
  assert.equal(await handshake({ origin: ORIGIN }, `${BOB}?connectionParams=1`), 401);

  const stranger = await browser.newPage();
  await stranger.goto(`${ORIGIN}/login`);
  assert.deepEqual(await request(stranger, 'subscription', 'room', 1), { closed: 4401 });
  await stranger.context().addCookies([{ name: 'session', value: randomUUID(), url: ORIGIN }]);
  assert.deepEqual(await request(stranger, 'subscription', 'room', 1), { closed: 4401 });
  await stranger.close();
}

/** The server still runs after malformed requests and handshakes, with and without a session. */
async function checkMalformed(page: Page): Promise<void> {
  await startServer();
  const [origin, cookie] = [`origin: ${ORIGIN}`, `cookie: session=${(await page.context().cookies())[0].value}`];
  await sendMalformedRequests(PORT, ['GET /', 'GET /login/ann']);
  for (const headers of [[origin], [origin, cookie]])
    await sendMalformedHandshakes(PORT, '/trpc/name=ann&team=acme', headers);
  await page.reload();
  await expectRoom(page, 1, `ann: ${MARKUP}`);
  await stopServer('SIGTERM');
  serverErrors = '';
}

/** The booking takes effect, but the connection ends in place of its reply. The repetition has the same id. */
async function checkLostReply(): Promise<void> {
  const sent: { id: number; params: { input: object } }[] = [];
  const page = await signIn('ann', (page) =>
    page.routeWebSocket(/trpc/, (socket) => {
      const upstream = socket.connectToServer();
      socket.onMessage((text) => {
        if (text.includes('"mutation"')) sent.push(JSON.parse(`${text}`));
        upstream.send(text);
      });
      upstream.onMessage((text) => (text.includes(`"id":${sent[0]?.id},`) ? socket.close() : socket.send(text)));
    }),
  );
  await book(page, 2, 'Once');
  await expectRoom(page, 2, 'ann: Once');
  await expectAccepted(page, 2);
  assert.equal(sent.length, 2);
  assert.deepEqual(sent[1].params.input, sent[0].params.input);
  await page.close();
}

async function checkActions(ann: Page, bob: Page): Promise<void> {
  const button = (name: string) => roomOf(ann, 7).getByRole('button', { name });
  const topic = 'w'.repeat(100);
  await roomOf(ann, 7).getByText('Topic').click();
  await ann.keyboard.press('Control+A');
  await ann.keyboard.type(topic);
  // The second click of a double click can come before or after the answer to the first.
  for (const [name, text] of [
    ['Book', `ann: ${topic}`],
    ['Release', 'Free'],
  ]) {
    await button(name).dblclick();
    await expectRoom(ann, 7, text);
    await button(name).click({ clickCount: 2 });
    await expectAccepted(ann, 7);
    await expectRoom(bob, 7, text);
  }

  await button('Book').press('Enter');
  await expectRoom(ann, 7, `ann: ${topic}`);
  await expectAccepted(ann, 7);
  assert.equal(await ann.locator(':focus').textContent(), 'Book');
  await roomOf(ann, 7).getByLabel('Topic').press('Enter');
  await expectRoom(bob, 7, `ann: ${topic}`);
  await bob.setViewportSize({ width: 360, height: 740 });
  assert.equal(await bob.evaluate('document.documentElement.scrollWidth > innerWidth'), false);
  await book(bob, 7, 'Lunch');
  await expectRoom(bob, 7, 'ann had already booked this room.', 'alert');
  await button('Release').click();
  await expectRoom(bob, 7, 'Free');
  await roomOf(bob, 7).getByText('already').waitFor({ state: 'detached' });
}

/** A booking waits in ann's tab while the browser's cookie is cy's. */
async function checkOtherUser(ann: Page, cy: Page): Promise<void> {
  const first = await signIn('ann');
  const second = await first.context().newPage();
  await second.goto(`${ORIGIN}/login/cy`);
  await first.getByText('You are signed in as ann.').waitFor();
  await second.getByText('You are signed in as cy.').waitFor();
  await stopServer('SIGTERM');
  await book(first, 8, 'Secret');
  await roomOf(first, 8).getByText('Waiting…').waitFor();
  await startServer();
  await first.getByText('You were signed out. An action that was waiting may not have been carried out.').waitFor();
  await first.getByRole('link', { name: 'Continue' }).click();
  await first.getByText('You are signed in as cy.').waitFor();
  for (const page of [first, second, ann, cy]) await expectRoom(page, 8, 'Free');
  await first.context().close();
}

/** Uses the guide's settings for nginx, through which the page also survives a restart. */
function checkProxy(): Promise<void> {
  const location = (/```nginx\n(.*?)```/s.exec(guide) as string[])[1].replace('3000', `${PORT}`);
  return behindHttps(folder, location, async (context, origin) => {
    await startServer(serve, origin);
    const page = await context.newPage();
    await page.goto(origin);
    await page.getByRole('link', { name: 'ann' }).click();
    await expectRoom(page, 8, 'Free');
    await stopServer('SIGTERM');
    await book(page, 8, MARKUP);
    await startServer(serve, origin);
    await expectRoom(page, 8, `ann: ${MARKUP}`);
    await roomOf(page, 8).getByRole('button', { name: 'Release' }).click();
    await expectRoom(page, 8, 'Free');
    await page.close();
    await stopServer('SIGTERM');
  });
}

/** Books a room during an outage, and checks that all ten hooks notice the outage and its end. */
async function checkOutage(
  ann: Page,
  bob: Page,
  room: number,
  begin: () => unknown,
  end: () => unknown,
): Promise<void> {
  const hooks = ann.getByRole('status');
  const expected = await hooks.allTextContents();
  await begin();
  await book(ann, room, 'Meanwhile');
  for (const each of ROOMS) await expectRoom(ann, each, `${expected[each - 1]} (connecting…)`);
  await end();
  expected[room - 1] = 'ann: Meanwhile';
  for (const each of ROOMS) await expectRoom(ann, each, expected[each - 1]);
  await expectAccepted(ann, room);
  await expectRoom(bob, room, 'ann: Meanwhile');
}

/** Resolves once a thousand commands are answered, and keeps 50 in flight until the connection ends. */
const LOAD = `new Promise((resolve) => {
  const socket = new WebSocket('ws://127.0.0.1:${PORT}/trpc/' + document.body.dataset.user);
  let sent = 0;
  const send = () => {
    const input = { id: crypto.randomUUID(), room: 9, topic: 'Load' };
    socket.send(JSON.stringify({ id: ++sent, method: 'mutation', params: { path: sent % 2 ? 'book' : 'release', input } }));
    if (sent > 1050) resolve();
  };
  socket.onopen = () => Array.from({ length: 50 }, send);
  socket.onmessage = send;
})`;

/** Starts the server with a query that refuses room 2 and has bugs for rooms 3 and 6. Each ends only its own hook. */
async function checkFailingQueries(page: Page): Promise<void> {
  const path = join(project, 'dist/rooms.js');
  const machine = readFileSync(path, 'utf8');
  const query = `query: (state, _query, { key }) =>
    key === 'room:2' ? (() => { throw refusal('NOT_YOURS', 'This room is closed.'); })() : key === 'room:3' ? secret :
    key === 'room:6' ? Buffer.from('x', 'secret') :`;
  writeFileSync(path, machine.replace('query: (state) =>', query));
  await startServer();
  await page.getByText('Room 2: This room is closed.').waitFor();
  for (const room of [3, 6]) await page.getByText(`Room ${room}: Something went wrong.`).waitFor();
  await expectRoom(page, 4, 'ann: Meanwhile');
  await stopServer('SIGTERM');
  assert.match(serverErrors, /ERR_SYNOD_MACHINE_BUG/);
  assert.match(serverErrors, /ReferenceError: secret is not defined/);
  assert.match(serverErrors, /Unknown encoding: secret/);
  writeFileSync(path, machine);
}

/** Starts the server with a signal that deletes all sessions, as their expiry would. */
async function checkEndedSession(page: Page): Promise<void> {
  const program = `import { kv } from 'synod';
    import { db } from './dist/db.js';
    process.on('SIGHUP', () => kv(db).clear('session/'));
    await import('./dist/server.js');`;
  writeFileSync(join(project, 'expiring.js'), program);
  await startServer('node expiring.js');
  await page.reload();
  await expectRoom(page, 1, `ann: ${MARKUP}`);
  server?.kill('SIGHUP');
  await page.getByText('You were signed out.').waitFor();
  assert.equal((await page.request.get(`${ORIGIN}/login/ann`)).status(), 404, 'only --demo offers the login');
  await page.getByRole('link', { name: 'Continue' }).click();
  await page.getByText('Start it with --demo').waitFor();
}

async function checkOtherOrigin(): Promise<void> {
  const page = await browser.newPage();
  await page.goto(`http://localhost:${PORT}`);
  assert.equal(await page.locator('meta[name=viewport]').count(), 1);
  await page.getByRole('link', { name: 'ann' }).click();
  assert.equal(await page.getByRole('alert').getByRole('link').getAttribute('href'), ORIGIN);
  await page.close();
}

/** A second server, with data of its own, names the port that is taken. */
function checkTakenPort(): void {
  const options = {
    cwd: mkdtempSync(join(folder, 'second-')),
    env: { PORT: `${PORT}` },
    encoding: 'utf8',
    timeout: 60_000,
  } as const;
  const { status, stderr } = spawnSync(process.execPath, [join(project, 'dist/server.js')], options);
  assert.deepEqual(
    [status, stderr],
    [1, `listen EADDRINUSE: address already in use 127.0.0.1:${PORT}. To use another port, set PORT.\n`],
  );
}

try {
  const tarball = pack(folder);
  install(join(folder, 'app'), tarball);
  run(join(folder, 'app'), 'sh', '-ec', commands.join('\n').replace('/path/to/synod-*.tgz', `'${tarball}'`));
  checkTypes();

  await startServer();
  const [ann, bob, cy] = [await signIn('ann'), await signIn('bob'), await signIn('cy')];
  await checkHooks(ann, bob, cy);
  await checkGuards(bob);
  await checkOtherOrigin();
  checkTakenPort();
  await checkLostReply();
  await checkActions(ann, bob);
  await checkOtherUser(ann, cy);
  await cy.evaluate(LOAD);
  await checkOutage(ann, bob, 3, () => stopServer('SIGTERM'), startServer);
  await checkOutage(ann, bob, 4, () => stopServer('SIGKILL'), startServer);
  const send = (signal: NodeJS.Signals) => () => server?.kill(signal);
  await checkOutage(ann, bob, 5, send('SIGSTOP'), send('SIGCONT'));
  await stopServer('SIGINT');
  assert.equal(serverErrors, '');
  await checkMalformed(ann);
  await checkFailingQueries(ann);
  await checkEndedSession(ann);
  await stopServer('SIGTERM');
  await checkProxy();
  assert.deepEqual(pageErrors, []);
  console.log('The React guide works.');
} finally {
  server?.kill('SIGKILL');
  await browser.close();
  rmSync(folder, { recursive: true, force: true });
}
