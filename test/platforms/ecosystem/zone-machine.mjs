// The machine with promises, on a thread whose Promise zone.js has replaced.
import 'zone.js/node';

export { default } from './promise-machine.mjs';
