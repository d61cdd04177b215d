/** An nginx on loopback with its default settings and one site. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePorts } from './node-process.ts';
import { until } from './until.ts';

export const hasNginx = (): boolean => spawnSync('nginx', ['-v']).error === undefined;

/** `site` returns the content of the `http` block for the port to listen on. */
export async function startNginx(site: (port: number) => string): Promise<{ url: string } & AsyncDisposable> {
  const [home, [port]] = [mkdtempSync(join(tmpdir(), 'synod-nginx-')), await freePorts(1)];
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  const http = `http { access_log off; ${paths.join('')} ${site(port)} }`;
  writeFileSync(join(home, 'nginx.conf'), `daemon off; master_process off; error_log log; pid pid; events {} ${http}`);
  const nginx = spawn('nginx', ['-p', home, '-c', 'nginx.conf', '-e', 'stderr'], { stdio: 'inherit' });
  const exited = once(nginx, 'exit');
  const url = `http://127.0.0.1:${port}`;
  const stop = async (): Promise<void> => {
    nginx.kill('SIGKILL');
    await exited;
    rmSync(home, { recursive: true });
  };
  await until(() => fetch(url).then(Boolean, () => false)).catch((error) => stop().then(() => Promise.reject(error)));
  return { url, [Symbol.asyncDispose]: stop };
}
