/**
 * Opens a node with the listen addresses of a generated pod, and prints how many of its four ports accept
 * connections at each loopback address. It listens on all addresses, so run it in a network namespace of its own.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import { CLIENT_PORT, MONITOR_PORT, PEER_PORT, settingsOf } from '../../../../src/cli/manifests/deployment.ts';
import { openNode } from '../../../../src/index.ts';

const REDIS_PORT = 6379;
const settings = settingsOf({ name: 'orders', nodes: 1, shards: 1, image: 'synod', storage: '1Gi' }, '');
const clientListen = settings['SYNOD_CLIENT_LISTEN'];
const node = await openNode({
  ...{ id: 1, members: `1@127.0.0.1:${PEER_PORT}`, bootstrap: true, durability: 'memory', shards: 1, workers: 1 },
  ...{ listen: settings['SYNOD_LISTEN'], monitorListen: settings['SYNOD_MONITOR_LISTEN'], insecure: true },
  client: { listen: clientListen, insecure: true },
  resp: { listen: clientListen.replace(/\d+$/, `${REDIS_PORT}`) },
});

function accepts(host: string, port: number): Promise<boolean> {
  const socket = connect(port, host);
  return once(socket, 'connect').then(
    () => Boolean(socket.destroy()),
    () => false,
  );
}

for (const host of ['127.0.0.1', '::1']) {
  const results = await Promise.all([PEER_PORT, CLIENT_PORT, MONITOR_PORT, REDIS_PORT].map((at) => accepts(host, at)));
  console.log(host, results.filter(Boolean).length);
}
await node.close();
