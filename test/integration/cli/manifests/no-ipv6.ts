/** A preload that makes every IPv6 bind of its thread fail, as on a kernel without IPv6. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { constants } from 'node:os';

const server = createServer();
await once(server.listen(0, '127.0.0.1'), 'listening');
Object.getPrototypeOf(Reflect.get(server, '_handle')).bind6 = () => -constants.errno.EAFNOSUPPORT;
server.close();
