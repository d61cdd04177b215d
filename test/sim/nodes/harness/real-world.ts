/**
 * Plays stories on real processes, with the addon, worker threads, files and loopback sockets. The seed fixes the story
 * but not its timing. A power cut is a `kill -9` here, a partition is a pause, and links are never slow or reset.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Disk } from '../system/disk.ts';
import { Network } from '../system/network.ts';
import { Process, type SimEvent, type Thread, World } from '../system/world.ts';
import { ProcessHost, type Site, signal } from './process-host.ts';
import { type NodesResult, Run } from './simulate.ts';
import { compareStoredStates } from './stored-states.ts';
import type { StoryOptions } from './story.ts';

const CLOCK_MS = 20;
const SLOWNESS = 3;
const SIGNALS = ['SIGINT', 'SIGTERM'] as const;

class RealWorld extends World {
  readonly #startMs = performance.now();
  #isOver = false;

  /** Nothing runs once the story is over. */
  override schedule(thread: Thread, delayMs: number, run: () => void): SimEvent {
    setTimeout(() => {
      this.now = performance.now() - this.#startMs;
      if (!this.#isOver && !thread.isDead) run();
    }, delayMs);
    return { time: this.now + delayMs, serial: 0, thread, run, timer: undefined };
  }

  override pause(process: Process): void {
    signal(process, 'SIGSTOP');
  }

  override resume(process: Process): void {
    signal(process, 'SIGCONT');
  }

  /** A real process shows by itself whether it can exit. */
  override handlesOf(): string[] {
    return [];
  }

  override async run(main: () => Promise<void>): Promise<void> {
    void main()
      .catch((error: Error) => this.fail(String(error.stack)))
      .then(() => {
        this.#isOver = true;
      });
    while (!this.#isOver && this.violation === '') {
      await delay(CLOCK_MS);
      this.now = performance.now() - this.#startMs;
      this.checkDeadline();
    }
    this.#isOver = true;
  }
}

/** `ports` are free loopback ports: two for each node that the story may create. */
export async function runOnProcesses(
  seed: number,
  options: StoryOptions,
  ports: readonly number[],
): Promise<NodesResult> {
  const world = new RealWorld(seed, new Process(0, new Disk()));
  const site: Site = { root: mkdtempSync(join(tmpdir(), 'synod-nodes-')), ports, ids: [], loaded: Promise.resolve() };
  const run = new Run(seed, world, new Network(world), {
    native: 'auto',
    transport: 'auto',
    spinUs: 0,
    startTimeoutMs: 30_000,
  });
  const { around } = run.operator;
  const hosts: ProcessHost[] = [];
  around.createHost = (id, commandLine) => {
    hosts.push(new ProcessHost(id, commandLine, around, site));
    return hosts[hosts.length - 1];
  };
  around.slowness = SLOWNESS;
  const onError = (error: unknown): void => world.onError(error);
  const onSignal = (): void => {
    for (const host of hosts) host.kill();
    rmSync(site.root, { recursive: true, force: true, maxRetries: 5 });
    process.exit(1);
  };
  process.on('uncaughtException', onError);
  for (const name of SIGNALS) process.on(name, onSignal);
  try {
    return await run.play(options, compareStoredStates);
  } finally {
    run.story?.closeClients();
    await Promise.all(hosts.map((host) => host.end()));
    rmSync(site.root, { recursive: true, force: true });
    process.off('uncaughtException', onError);
    for (const name of SIGNALS) process.off(name, onSignal);
  }
}
