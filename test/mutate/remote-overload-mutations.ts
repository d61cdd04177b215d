/** Mutations of how the remote client and the servers behave under overload and on narrow links. */
import { type Mutation, m } from './mutation.ts';

const PROGRESS = ['unit/client/remote/progress.test'];
const HTTP = ['unit/client/remote/http-client.test'];
const BUDGET = ['unit/server/http/loop-budget.test'];
const [LINK, POOL] = ['client/remote/link', 'client/remote/node-pool'];

export const REMOTE_OVERLOAD_MUTATIONS: readonly Mutation[] = [
  m('server/http/loop-budget', 'SHARE_OF_REST * restMs', '0', 'load: a busy thread starves its streams', BUDGET),
  m(
    'server/http/loop-budget',
    'Math.min(endsAtMs, performance.now() + this.#sliceMs)',
    'endsAtMs',
    'load: one stream takes a whole slice',
    BUDGET,
  ),
  m(POOL, 'leftMs > 0', 'false', 'load: a node that shows progress gets copies', PROGRESS),
  m(LINK, 'reader.partialTag > 0', 'false', 'load: a slow download counts as silence', PROGRESS),
  m(LINK, 'startsWithReply(body)', 'false', 'load: answers to earlier requests are no progress', PROGRESS),
  m(LINK, 'tag >= firstTag', 'true', 'load: later requests hide one that is stuck', PROGRESS),
  m('server/resp/run-connection', '!this.hasInput', 'true', 'load: a slow upload counts as silence', PROGRESS),
  m('server/resp/connection', ' && this.#stallBytes < PROGRESS_BYTES', '', 'load: a node ends a slow upload', PROGRESS),
  m('server/resp/waiting-runs', 'notice.send(tag);', '', 'load: a run behind other clients is copied', PROGRESS),
  m('server/resp/waiting-runs', '!isServed || ', '', 'load: a node that serves nothing reports progress', PROGRESS),
  m('client/remote/http-client', 'uploadMs > NOTICE_MS', 'false', 'load: an upload over HTTP is copied', HTTP),
  m('client/remote/http-client', 'signal?.onProgress?.();', '', 'load: a download over HTTP is copied', HTTP),
];
