/**
 * Boots an emulated machine, runs the suites of one task in it, relays its console, and collects the results.
 *
 * The emulator runs without KVM. While the guest is busy, its clock advances by 2 ns per instruction, so that a loaded
 * host does not make the nodes' timeouts expire.
 */
import { spawn } from 'node:child_process';
import { rmSync, truncateSync, writeFileSync } from 'node:fs';
import { extname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { Kernel } from './image.ts';

export type GuestTask = 'rdma' | 'cluster' | 'dax';

export interface GuestRun {
  task: GuestTask;
  directory: string;
  kernel: Kernel;
  initramfs: string;
}

const SECONDS_MAX = 900;
const MEMORY = '2G';
/** On a smaller module, the log would keep no spare files for lack of space. */
const NVDIMM_BYTES = 1024 * 1024 * 1024;
/** Address of the soft-RoCE card's network. */
const RDMA_HOST = '10.9.0.1';

/** The kernel's default locked-memory limit, which applies to root only without the capability IPC_LOCK. */
const LIMITED = 'prlimit --memlock=8388608 setpriv --bounding-set=-ipc_lock --inh-caps=-ipc_lock';

const RDMA_SET_UP = `ip link set lo up
ip route add local 10.78.0.0/24 dev lo
ip link add d0 type dummy
ip address add ${RDMA_HOST}/24 dev d0
ip link set d0 up
rdma link add rxe0 type rxe netdev d0
rdma link`;

// Without a label area the namespace is aligned.
const DAX_SET_UP = `ndctl create-namespace -f -e namespace0.0 --mode=fsdax --map=mem
mkfs.ext4 -q -F -b 4096 /dev/pmem0
mkdir -p /tmp/dax
mount -o dax=always /dev/pmem0 /tmp/dax
mount | grep dax`;

function suiteCommand(name: string, argument: string): string {
  const suite = fileURLToPath(new URL(`./${name}-suite${extname(import.meta.url)}`, import.meta.url));
  return `'${process.execPath}' '${suite}' ${argument}`;
}

/** The shell commands that set up each task's device in the guest, and those that run its suites. */
const TASKS: Record<GuestTask, { setUp: string; suites: readonly string[] }> = {
  rdma: { setUp: RDMA_SET_UP, suites: [suiteCommand('rdma', RDMA_HOST)] },
  cluster: {
    setUp: RDMA_SET_UP,
    suites: [suiteCommand('cluster', 'd0'), `${LIMITED} ${suiteCommand('cluster', 'd0')}`],
  },
  dax: { setUp: DAX_SET_UP, suites: [suiteCommand('dax', '/tmp/dax'), suiteCommand('bad-block', '/tmp/dax')] },
};

export interface Counts {
  passed: number;
  failed: number;
}

export async function runGuest({ task, directory, kernel, initramfs }: GuestRun): Promise<Counts> {
  const { setUp, suites } = TASKS[task];
  const script = join(directory, `${task}.sh`);
  const runs = suites.map((command) => `${command} || code=1`);
  writeFileSync(
    script,
    ['export NO_COLOR=1', setUp, 'ulimit -l unlimited', 'code=0', ...runs, 'exit $code\n'].join('\n'),
  );
  const memory = join(directory, 'nvdimm');
  rmSync(memory, { force: true });
  writeFileSync(memory, '');
  truncateSync(memory, NVDIMM_BYTES);
  const machine = [
    ...['-machine', 'pc,nvdimm=on', '-accel', 'tcg', '-icount', 'shift=1', '-cpu', 'max'],
    ...['-m', `${MEMORY},slots=2,maxmem=4G`, '-nic', 'none', '-no-reboot', '-nographic', '-serial', 'mon:stdio'],
    ...['-object', `memory-backend-file,id=nv,share=on,mem-path=${memory},size=${NVDIMM_BYTES}`],
    ...['-device', 'nvdimm,id=nvdimm0,memdev=nv'],
    ...['-virtfs', 'local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap'],
    ...['-kernel', kernel.image, '-initrd', initramfs],
    ...['-append', `console=ttyS0 quiet loglevel=3 panic=-1 no_timer_check nowatchdog guest_run=${script}`],
  ];
  const counts = await watch(['qemu-system-x86_64', ...machine]);
  rmSync(memory, { force: true });
  return counts;
}

/** Relays the guest's output and counts the results. A guest that times out or prints no summary has failed. */
async function watch([command = '', ...args]: readonly string[]): Promise<Counts> {
  const guest = spawn(command, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const timer = setTimeout(() => guest.kill('SIGKILL'), SECONDS_MAX * 1000);
  const exited = new Promise<void>((resolve) => guest.once('exit', () => resolve()));
  let total = 0;
  let passed = 0;
  let isClean = false;
  for await (const line of createInterface({ input: guest.stdout })) {
    console.log(line);
    total += Number(/^\s*Total:\s+(\d+)/.exec(line)?.[1] ?? 0);
    passed += Number(/^\s*Passed:\s+(\d+)/.exec(line)?.[1] ?? 0);
    isClean ||= line.includes('guest: exit code 0');
  }
  await exited;
  clearTimeout(timer);
  if (total === 0) return { passed: 0, failed: 1 };
  return { passed, failed: Math.max(total - passed, isClean ? 0 : 1) };
}
