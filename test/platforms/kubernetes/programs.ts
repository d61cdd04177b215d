/** Installs the programs of a Kubernetes control plane from conda-forge, and runs child processes that log to files. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { installCached } from '../../../native/conda-forge.ts';

const PACKAGES = ['kubernetes-server=1.34.3', 'kubernetes-client=1.34.3', 'etcd=3.4.16'];

/** Returns the folder of the programs. */
export function installPrograms(): string {
  return installCached(PACKAGES);
}

const running = new Set<ChildProcess>();
process.once('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

/** The child gets only the variables in `env`, so it cannot find the user's own cluster or proxy. */
export function startProgram(command: readonly string[], log: string, env: NodeJS.ProcessEnv = {}): ChildProcess {
  const output = openSync(log, 'a');
  const child = spawn(command[0], command.slice(1), { env, stdio: ['ignore', output, output] });
  closeSync(output);
  running.add(child);
  child.once('exit', () => running.delete(child));
  return child;
}

export function isRunning(child: ChildProcess | undefined): child is ChildProcess {
  return child !== undefined && running.has(child);
}

export async function killProgram(child: ChildProcess | undefined): Promise<void> {
  if (isRunning(child)) await Promise.all([once(child, 'exit'), child.kill('SIGKILL')]);
}
