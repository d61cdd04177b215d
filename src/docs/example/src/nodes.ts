/** Runs three nodes on this host. Their shops use the ports from PORT on, followed by their dashboards and their links. */
import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';

const IDS = [1, 2, 3];
const running = new Map<number, ChildProcess>();
const portOf = (id: number, offset: number): number => Number(process.env.PORT ?? 3000) + offset + id - 1;

function start(id: number): void {
  const env = {
    ...process.env,
    PORT: `${portOf(id, 0)}`,
    SYNOD_ID: `${id}`,
    SYNOD_DIRECTORY: `data/node-${id}`,
    SYNOD_MEMBERS: IDS.map((member) => `${member}@127.0.0.1:${portOf(member, 6)}`).join(),
    SYNOD_MONITOR_LISTEN: `127.0.0.1:${portOf(id, 3)}`,
    // A node that was killed before it wrote its directory needs this again. In production, set it only once.
    SYNOD_BOOTSTRAP: 'true',
  };
  const node = spawn(process.execPath, ['dist/server.js'], { env, stdio: ['ignore', 'inherit', 'inherit'] });
  running.set(id, node);
  console.log(`Node ${id} starts, with its dashboard at http://${env.SYNOD_MONITOR_LISTEN}.`);
  node.on('exit', (code) => {
    running.delete(id);
    console.log(`Node ${id} has stopped.`);
    if (code) process.exitCode = code;
  });
}

for (const id of IDS) start(id);

console.log('Type 1, 2 or 3 and press Enter to kill that node, or to start it again.');
createInterface(process.stdin).on('line', (line) => {
  const id = Number(line);
  if (running.has(id)) running.get(id)?.kill('SIGKILL');
  else if (IDS.includes(id)) start(id);
});

function stop(): void {
  process.stdin.destroy();
  for (const node of running.values()) node.kill();
}
process.on('SIGINT', stop).on('SIGTERM', stop);
