/** Starts three nodes on this host. Their shops use the ports from PORT on, followed by their dashboards and their links. */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const IDS = [1, 2, 3];
const server = fileURLToPath(new URL('server.js', import.meta.url));
const portOf = (id: number, offset: number): number => Number(process.env.PORT ?? 3000) + offset + id - 1;
const isNew = IDS.every((id) => !existsSync(`data/node-${id}`));

for (const id of IDS) {
  const env = {
    ...process.env,
    PORT: `${portOf(id, 0)}`,
    SYNOD_ID: `${id}`,
    SYNOD_DIRECTORY: `data/node-${id}`,
    SYNOD_MEMBERS: IDS.map((member) => `${member}@127.0.0.1:${portOf(member, 6)}`).join(),
    SYNOD_MONITOR_LISTEN: `127.0.0.1:${portOf(id, 3)}`,
    SYNOD_BOOTSTRAP: `${isNew}`,
  };
  const node = spawn(process.execPath, [server], { env, stdio: 'inherit' });
  console.log(`Node ${id} is process ${node.pid}, and its dashboard is at http://${env.SYNOD_MONITOR_LISTEN}.`);
  node.on('exit', (code) => {
    console.log(`Node ${id} has stopped.`);
    if (code) process.exitCode = code;
  });
  process.on('SIGINT', () => node.kill()).on('SIGTERM', () => node.kill());
}
