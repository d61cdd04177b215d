/**
 * The entry point of the thread on which `synod node` runs a whole node: client endpoint, group worker and transport
 * (coordinator/workers/thread-sharing). This is one long piscina task. If the thread dies or stalls, the command starts a
 * replacement.
 */
import { SynodError } from '../src/base/errors.ts';
import { IDLE_MS } from '../src/base/limits.ts';
import { hostThread } from '../src/coordinator/workers/thread-sharing.ts';
import { describeOpened, type NodeTaskData, type NodeTaskMessage } from '../src/handles/node-task.ts';
import { openNode } from '../src/open/open-node.ts';
import { loadNative } from '../src/platform/addon/binding.ts';
import { WORKER_HEARTBEAT_WORD } from '../src/rings/layout.ts';
import { beginTask, noteLoaded } from '../src/rings/task-startup.ts';

export async function run(data: NodeTaskData): Promise<void> {
  const { block, ownerEpoch, control, config, piped, certificates, access } = data;
  const words = new Int32Array(block);
  beginTask(words, ownerEpoch);
  const post = (message: NodeTaskMessage): void => control.postMessage(message);
  const log = (level: 'info' | 'warn' | 'error') => (fields: object, text: string) =>
    post({ kind: 'log', level, fields: JSON.parse(JSON.stringify(fields)), text });
  const logger = { debug: () => {}, info: log('info'), warn: log('warn'), error: log('error') };
  const heartbeat = setInterval(() => Atomics.add(words, WORKER_HEARTBEAT_WORD, 1), IDLE_MS);
  hostThread.onOpen = (resources) => post({ kind: 'resources', resources });
  hostThread.piped = piped;
  hostThread.certificates = certificates;
  hostThread.onCertificates = (working) => post({ kind: 'certificates', working });
  hostThread.access = access;
  hostThread.onAccess = (entries) => post({ kind: 'access', entries });
  try {
    loadNative(config.native);
    noteLoaded(words, ownerEpoch);
    // A caller must not spin for a reply that only this same thread can produce.
    const node = await openNode({ ...config, logger, spinUs: 0 });
    post({ kind: 'ready', opened: describeOpened(node), piped });
    await new Promise((resolve, reject) => {
      control.once('message', resolve);
      node.onFailure = reject;
    });
    await node.close().then(
      () => post({ kind: 'closed' }),
      (error: unknown) => post({ kind: 'closed', failure: String(error) }),
    );
  } catch (error) {
    if (error instanceof SynodError) post({ kind: 'error', code: error.code, message: error.message });
    throw error;
  } finally {
    clearInterval(heartbeat);
    control.close();
  }
}
