/** The listen addresses of generated deployments, with and without IPv6. The nodes run in network namespaces. */
import { execFile, spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const test = suite('cli/manifests: address families');
const ISOLATED = ['--map-root-user', '--net', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh'];
const addresses = spawnSync('unshare', [...ISOLATED, 'ip', 'address'], { encoding: 'utf8' }).stdout ?? '';
const isolated = addresses.includes('::1') ? test : test.skip;

async function countPorts(options: string): Promise<string> {
  const program = fileURLToPath(new URL('pod-ports.js', import.meta.url));
  const env = { ...process.env, NODE_OPTIONS: options, SYNOD_THREAD_OPTIONS: options };
  return (await promisify(execFile)('unshare', [...ISOLATED, process.execPath, program], { env })).stdout;
}

isolated('every port of a pod accepts IPv4 and IPv6', async () => {
  assert.is(await countPorts(''), '127.0.0.1 4\n::1 4\n');
});

isolated('every port of a pod falls back to IPv4 on a kernel without IPv6', async () => {
  assert.is(await countPorts(`--import ${new URL('no-ipv6.js', import.meta.url)}`), '127.0.0.1 4\n::1 0\n');
});

test.run();
