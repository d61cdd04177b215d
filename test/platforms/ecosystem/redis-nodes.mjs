import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { vi } from 'vitest';

const CLI = 'node_modules/synod/dist/src/cli/main.js';
const host = '127.0.0.1';

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, host));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

export const until = (condition) => vi.waitUntil(condition, { timeout: 50_000, interval: 20 });

/** Starts three `synod node` processes with one shard and a Redis port each. `envOf` adds to a node's environment. */
export async function startRedisNodes(envOf = () => ({})) {
  const directory = mkdtempSync(join(tmpdir(), 'synod-redis-'));
  const ports = await freePorts(9);
  const members = [1, 2, 3].map((id) => `${id}@${host}:${ports[id - 1]}`).join();
  const nodes = [1, 2, 3].map((id) => {
    const [port, http] = [ports[2 + id], ports[5 + id]];
    const flags = `--id ${id} --members ${members} --shards 1 --resp-listen ${port} --client-listen ${http}`.split(' ');
    const get = (path) => fetch(`http://${host}:${http}${path}`);
    const node = {
      port,
      url: `redis://${host}:${port}`,
      clientUrl: `http://${host}:${http}`,
      output: '',
      start(...more) {
        const args = [CLI, 'node', ...flags, '--directory', join(directory, `${id}`), ...more];
        node.process = spawn(process.execPath, args, { env: { ...process.env, ...envOf(id) } });
        for (const stream of [node.process.stdout, node.process.stderr])
          stream.on('data', (text) => (node.output += text));
        node.exited = once(node.process, 'exit');
        return until(() =>
          get('/readyz').then(
            ({ ok }) => ok,
            () => false,
          ),
        );
      },
      isLeader: async () => (await (await get('/status')).json()).shards[0].leader === id,
      kill: () => Promise.all([node.process.kill('SIGKILL'), node.exited]),
    };
    return node;
  });
  const close = async () => {
    await Promise.all(nodes.map((node) => node.kill()));
    rmSync(directory, { recursive: true, force: true });
  };
  await Promise.all(nodes.map((node) => node.start('--bootstrap'))).catch(async (error) => {
    await close();
    throw error;
  });
  return { nodes, close };
}
