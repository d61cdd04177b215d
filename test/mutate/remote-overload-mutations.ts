/** Mutations of how the remote client and the servers behave under overload and on narrow links. */
import { type Mutation, m } from './mutation.ts';

const PROGRESS = ['unit/client/progress.test'];
const OVERLOAD = ['unit/client/overload.test'];
const [WINDOW, WRITES] = ['client/request-window', 'client/write-queue'];
const OWN = ['unit/client/request-window'];
const HTTP = ['unit/client/http-client.test'];
const MIXED = ['unit/client/mixed-writes.test'];
const BUDGET = ['unit/server/http/loop-budget.test'];
const [LINK, POOL] = ['client/link', 'client/node-pool'];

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
  m(POOL, 'this.#request.isPersistent && ', '', "load: a user's read outlasts its timeout", PROGRESS),
  m(POOL, 'this.#isExtended = true;', '', 'load: a read is sent again after its deadline', PROGRESS),
  m('store/own-changes', 'persistent(options)', 'options', 'load: a watch abandons a slow page', PROGRESS),
  m('store/watcher', ', persistent()', '', 'load: a watch abandons a slow listing', PROGRESS),
  m('machine-calls/query-follower', 'persistent()', '{}', 'load: a subscription abandons a slow answer', [
    'sim/nodes/queries/subscriptions',
  ]),
  m('client/client', "batch.delivery === 'persistent'", 'false', 'load: downloads get small reads refused', [
    'sim/nodes/queries/subscriptions',
  ]),
  m('client/read-queue', 'else if (isPersistent(batch))', 'else if (false)', 'load: a subscription loses its turn', [
    'unit/client/read-queue',
  ]),
  m(
    'client/read-queue',
    'hasMissed && isPersistent',
    'false && isPersistent',
    'load: reads of ended subscriptions pile up',
    ['unit/client/read-queue'],
  ),
  m('store/change-feed', '? persistent()', '? undefined', 'load: a new subscription never gets its turn', [
    'unit/store/change-feed',
  ]),
  m(POOL, ' && !this.#isExtended', '', 'load: a long download delays the next failover', PROGRESS),
  m('client/client', 'isFormOpen && isValue', 'isFormOpen', 'load: subscriptions wait for the status', PROGRESS),
  m(LINK, 'reader.partialTag > 0', 'false', 'load: a slow download counts as silence', PROGRESS),
  m(
    'store/own-changes',
    'Math.max(READ_MS_MIN, ownMs)',
    'READ_MS_MIN',
    "load: a watch never gets a slow node's change",
    PROGRESS,
  ),
  m(LINK, 'startsWithReply(body)', 'false', 'load: answers to earlier requests are no progress', PROGRESS),
  m(LINK, 'tag >= firstTag', 'true', 'load: later requests hide one that is stuck', PROGRESS),
  m('server/resp/run-connection', '!this.hasInput', 'true', 'load: a slow upload counts as silence', PROGRESS),
  m('server/resp/connection', ' && this.#stallBytes < PROGRESS_BYTES', '', 'load: a node ends a slow upload', PROGRESS),
  m('server/resp/waiting-runs', 'notice.send(tag);', '', 'load: a run behind other clients is copied', PROGRESS),
  m(
    'server/resp/run-connection',
    'waiting.delete(run);',
    'waiting.delete(run), waiting.onServed();',
    'load: a node that serves nothing reports progress',
    PROGRESS,
  ),
  m('client/http-client', 'uploadMs > this.pool.stallMs', 'false', 'load: an upload over HTTP is copied', HTTP),
  m('client/http-client', 'signal?.onProgress?.();', '', 'load: a download over HTTP is copied', HTTP),
  m(WINDOW, 'this.#answeredAtMs <= madeAt', 'true', 'load: a call is sent just before its deadline', OVERLOAD),
  m(WINDOW, '? timeoutMs / 2', '? -Infinity', 'load: a client never recovers from an outage', OVERLOAD),
  m(WINDOW, 'Math.min(ms, slow.ms)', 'this.#baseMs', 'load: a slower disk closes the window', OVERLOAD),
  m(
    WINDOW,
    'Math.max(Math.min(rounds[0], rounds[1]),',
    'Math.max(ms,',
    'load: one slow answer refuses calls',
    OVERLOAD,
  ),
  m(WINDOW, 'isServing ?', 'true ?', 'load: an outage is reported as overload', OVERLOAD),
  m(WINDOW, 'return isRecent &&', 'return', 'load: one early answer makes an outage overload', OWN),
  m(WINDOW, 'ageMs > otherMs', 'false', 'load: one kind of write starves the other', OWN),
  m(WINDOW, 'this.neighbor.#lateAtMs > batch.madeAt', 'true', 'load: a slow command gets puts refused', OWN),
  m(WRITES, 'if (this.#hasStalled)', 'if (false)', 'load: stalled groups pile up', OVERLOAD),
  m(WINDOW, 'hasPaused &&', 'false &&', 'load: a latency outlasts a pause', OVERLOAD),
  m(WINDOW, ', this.#rounds[2])', ')', 'load: any gap is a pause', OWN),
  m(WINDOW, '4 * ms < this.#latencyMs', 'false', 'load: cheap calls inherit the latency of costly ones', OVERLOAD),
  m(WINDOW, 'this.#guess.learn(batch.signalUse, wasSent)', 'void 0', 'load: calls with signals get nothing', OVERLOAD),
  m(WRITES, '!this.#reachesCommand()', 'true', 'mix: a put before a command costs a round trip', MIXED),
  m(WRITES, 'hasChanged &&', 'false &&', 'mix: the first batch leaves alone', MIXED),
  m(WRITES, 'i < lastLost &&', 'false &&', 'mix: a refused put is repeated after a later command', MIXED),
  m(WRITES, 'entries.filter(maySendAgain)', '[]', 'mix: a put stays with a silent node', MIXED),
  m(WRITES, 'firstWindowBytes(roundTripMs)', '0', 'load: a distant burst takes several round trips', OVERLOAD),
  m(WRITES, 'this.#groupWindow.size -', 'Infinity -', 'load: groups of commands have no window', OVERLOAD),
  m(WRITES, 'this.#openRunBytes >= this.#runWindow.size', 'false', 'load: runs have no window', OVERLOAD),
  m(WRITES, 'this.#groupWindow.isLoaded', 'false', 'load: a command is executed long after its deadline', OVERLOAD),
  m('client/read-queue', 'this.#inFlight < this.#window.size', 'true', 'load: reads have no window', OVERLOAD),
  m('client/read-queue', 'QUERIES_MIN = 1;', 'QUERIES_MIN = 16;', 'load: large answers fill a link', OVERLOAD),
  m('client/read-queue', 'this.#window.shrink(amount)', '', 'load: late reads are replaced at once', OVERLOAD),
  m(POOL, 'error.overloaded', 'false', 'load: a refused call is sent to the other nodes', OVERLOAD),
  m('client/client', 'isUrgent(options)', 'false', "load: a renewal waits behind its holder's calls", OVERLOAD),
  m('store/keep-alive', 'held.isAwaited', 'false', 'load: a release misses a key whose write waits', OVERLOAD),
  m('client/client', 'this.#renewals < HTTP_RENEWALS_MAX', 'true', 'load: each renewal is an HTTP request', [
    'unit/client/write-queue.test',
  ]),
  m(POOL, 'this.#request.isUrgent', 'false', 'load: a renewal waits long for a silent node', OVERLOAD),
  m(
    'server/resp/run-connection',
    'isRenewal(payload, routing.isKvBeside)',
    'false',
    'load: a renewal waits at its node',
    OVERLOAD,
  ),
  m('server/http/routes', 'isUrgent && ', 'false && ', 'load: a renewal over HTTP waits at its node', [
    'unit/client/write-queue.test',
  ]),
];
