/** An archive that does not advance is reported in every place that an operator watches, and no place shows a key. */
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { Registry } from 'prom-client';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Overview } from '../../../src/api/status/overview.ts';
import { kv, type Node, type NodeOptions, openCluster, openNode, registerMetrics } from '../../../src/index.ts';
import { checkAlerts, hasPromtool } from '../../support/alert-rules.ts';
import { BucketServer, errorBody, KEYS } from '../../support/bucket-server.ts';
import { freePorts } from '../../support/node-process.ts';
import { runCli } from '../../support/run-cli.ts';
import { failureOf } from '../../support/store-contract.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/archive/reports');
const ARCHIVE = 's3://synod/shop';

/** A bucket to which this process's variables lead, and a log. */
async function stage() {
  const stack = new AsyncDisposableStack();
  const { path: home } = stack.use(mkdtempDisposableSync(join(tmpdir(), 'synod-reports-')));
  const bucket = stack.use(await BucketServer.start());
  for (const [name, value] of Object.entries(bucket.environment)) {
    const before = process.env[name];
    stack.defer(
      () => void (before === undefined ? delete process.env[name] : Object.assign(process.env, { [name]: before })),
    );
    process.env[name] = value;
  }
  const log: string[] = [];
  const write = (level: string) => (fields: object, text: string) =>
    void log.push(`${level} ${text} ${inspect(fields)}`);
  const logger = { debug: write('debug'), info: write('info'), warn: write('warn'), error: write('error') };
  const start = async (...settings: NodeOptions[]): Promise<Node[]> => {
    const members = (await freePorts(settings.length)).map((port, at) => `${at + 1}@127.0.0.1:${port}`);
    const listeners = { client: { listen: '127.0.0.1:0' }, monitorListen: '127.0.0.1:0' };
    const common = { ...listeners, members, logger, bootstrap: true, shards: 1, workers: 1, spinUs: 0 };
    const open = async (own: NodeOptions, at: number) =>
      stack.use(await openNode({ ...common, id: at + 1, directory: join(home, `${at}`), ...own })) as Node;
    const nodes = await Promise.all(settings.map(open));
    await Promise.all(nodes.map((node) => node.ready()));
    return nodes;
  };
  return { home, bucket, log, logger, start, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

const page = async (node: Node, path: string): Promise<string> => (await fetch(`${node.monitor?.url}${path}`)).text();

async function overviewWith(node: Node, title: string): Promise<Overview> {
  let overview = {} as Overview;
  await until(async () => {
    overview = JSON.parse(await page(node, '/overview'));
    return overview.title === title;
  });
  return overview;
}

const statusOf = async (node: Node): Promise<string> => (await runCli(['status', '--url', `${node.clientUrl}`])).stdout;

test('wrong keys are named everywhere from the start, without the keys, while the node serves, and then heal', async () => {
  await using scene = await stage();
  const { bucket, log, home } = scene;
  bucket.intercept = ({ headers }, response) =>
    response
      .writeHead(403)
      .end(errorBody('SignatureDoesNotMatch', `<Message>${Object.values({ ...headers, ...KEYS })}</Message>`));
  const [node] = await scene.start({ archive: ARCHIVE });
  const registry = new Registry();
  registerMetrics(registry, node);
  await kv(node).put('key', 'value');
  const overview = await overviewWith(node, 'Serving, the archive is failing');
  const [status, metrics] = [await statusOf(node), await page(node, '/metrics')];
  for (const text of [overview.problems[0].why, status, log.filter((line) => line.startsWith('warn')).join()])
    assert.match(text, /s3:\/\/synod\/shop.*SignatureDoesNotMatch\. Check AWS_ACCESS_KEY_ID/);
  assert.is(status.split('SignatureDoesNotMatch').length, 2);
  assert.match(metrics, '\nsynod_archive_failed 1\n');
  const shown = [
    log,
    node.status(),
    overview,
    status,
    metrics,
    await page(node, '/status'),
    await page(node, '/readyz'),
  ];
  assert.not.match(inspect(shown, { depth: null, maxStringLength: null, maxArrayLength: null }), 'MadeUp');

  bucket.intercept = () => false;
  await overviewWith(node, 'Serving');
  await until(() => node.status().archive?.lagMs !== undefined);
  const healed = await registry.metrics();
  assert.match(healed, /\nsynod_archive_failed 0\n/);
  assert.match(healed, /\nsynod_archive_lag_seconds \d/);
  assert.match(await statusOf(node), /^archive s3:\/\/synod\/shop · written here · \d+\.\d s behind$/m);
  if (hasPromtool)
    checkAlerts(home, [
      { scrapes: [metrics], firing: ['SynodArchiveFails'] },
      { scrapes: [healed], firing: [] },
    ]);
});

test('a leader that lacks the setting is reported, also by its own summary', async () => {
  await using scene = await stage();
  const nodes = await scene.start({ preferredNodes: [1] }, { preferredNodes: [1], archive: ARCHIVE });
  for (const node of nodes) {
    const { problems } = await overviewWith(node, 'Serving, the archive is failing');
    assert.equal([problems[0].where, problems[0].why], ['on node 2', nodes[1].status().archive?.error]);
    assert.match(await statusOf(node), problems[0].why);
  }
  assert.match(await page(nodes[1], '/metrics'), '\nsynod_archive_failed 1\n');
  assert.not.match(await page(nodes[0], '/metrics'), 'synod_archive');
});

test('a malformed location or a missing key fails the start, and is repeated nowhere', async () => {
  await using scene = await stage();
  const { home, logger, log } = scene;
  const archive = `s3://${KEYS.AWS_ACCESS_KEY_ID}:${KEYS.AWS_SECRET_ACCESS_KEY}@synod/shop`;
  const errors = [
    await failureOf(() => openCluster({ directory: join(home, 'cluster'), archive, logger })),
    await failureOf(() => scene.start({ archive })),
  ];
  process.env['AWS_SECRET_ACCESS_KEY'] = '';
  errors.push(await failureOf(() => scene.start({ archive: ARCHIVE })));
  assert.equal(
    errors.map(({ code }) => code),
    Array(3).fill('ERR_SYNOD_CONFIG'),
  );
  const flags = [
    '--id',
    '1',
    '--members',
    `1@127.0.0.1:${await freePorts(1)}`,
    '--bootstrap',
    '--directory',
    join(home, 'own'),
  ];
  const { environment } = scene.bucket;
  const runs = [
    await runCli(['node', ...flags, '--archive', archive], { environment }),
    await runCli(['config', 'check', ...flags, '--archive', archive], { environment }),
    await runCli(['backup', join(home, 'file'), '--archive', archive], { environment }),
    await runCli(['log', 'inspect', archive], { environment }),
  ];
  for (const { code, stderr } of runs) assert.equal([code, /not of the form s3:/.test(stderr)], [2, true], stderr);
  runs.push(await runCli(['log', 'inspect', archive.replace('s3://', 'https://').replace('synod', '127.0.0.1')]));
  assert.match(runs.at(-1)?.stderr as string, 'Give a path or s3://bucket/prefix');
  assert.not.match(inspect([errors, log, runs], { depth: null }), 'MadeUp');
  assert.equal(scene.bucket.counts, {});
});

test.run();
