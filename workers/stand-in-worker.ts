/** The entry point of the thread that answers for a blocked transport. */
import { type MessagePort, parentPort } from 'node:worker_threads';
import { runStandIn } from '../src/transport/worker/stand-in-task.ts';

runStandIn(parentPort as MessagePort);
