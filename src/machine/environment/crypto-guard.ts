/** Keeps the random functions of `crypto` out of commands. They cannot be made repeatable, because they must be unpredictable. */
import nodeCrypto from 'node:crypto';
import { types } from 'node:util';
import { framesOf, SEE_SAFE_CODE, withStacks } from './mistakes.ts';
import type { Replace } from './time-zone.ts';
import { isUnreplicated } from './unreplicated.ts';

/** What the guard needs of a thread's sources (machine/environment/determinism). */
export interface GuardedSources {
  /** Set while a command is applied. */
  random: (() => number) | undefined;
  /** True if that command has SAFE_RANDOM_FROM in its rules. */
  isStrict?: boolean;
  /** What the guard has last thrown, until the handler ends. */
  refusal?: Error | undefined;
  /** True once a call of `crypto` has been reported. */
  hasWarned?: boolean;
  readonly warn?: ((text: string) => void) | undefined;
}

const WEB_CRYPTO = nodeCrypto.webcrypto;

/** Each row has an object, its name in messages, and its random functions. A release of Node.js may lack some. */
const RANDOM_FUNCTIONS: readonly [object, string, string][] = [
  [nodeCrypto, 'crypto', 'randomUUID randomUUIDv7 randomBytes pseudoRandomBytes randomInt randomFill randomFillSync'],
  [nodeCrypto, 'crypto', 'generateKey generateKeySync generateKeyPair generateKeyPairSync'],
  [nodeCrypto, 'crypto', 'generatePrime generatePrimeSync publicEncrypt encapsulate'],
  [nodeCrypto.ECDH.prototype, 'ECDH', 'generateKeys'],
  [nodeCrypto.DiffieHellman.prototype, 'DiffieHellman', 'generateKeys'],
  [nodeCrypto.DiffieHellmanGroup.prototype, 'DiffieHellmanGroup', 'generateKeys'],
  // `getRandomValues` of `node:crypto` calls this one.
  [Object.getPrototypeOf(WEB_CRYPTO), 'crypto', 'randomUUID getRandomValues'],
  [Object.getPrototypeOf(WEB_CRYPTO.subtle), 'crypto.subtle', 'generateKey encapsulateBits encapsulateKey'],
];

/** A handler can catch and store this text, so it must never change. */
function refuse(sources: GuardedSources, name: string): never {
  sources.refusal = new TypeError(
    `${name}() cannot be used in a handler, because each replica and each replay would get another result. Create the ` +
      'value in the caller, or use context.random(). Wrap a logger or a tracer in unreplicated().',
  );
  throw sources.refusal;
}

/** The functions that fill the array that they are given. */
const FILLS = ['getRandomValues', 'randomFill', 'randomFillSync'];
/** The smallest pool of nanoid. A shorter array is taken to be a single value. */
const POOL_BYTES_MIN = 128;

const isInCommand = (sources: GuardedSources): boolean => sources.random !== undefined && !isUnreplicated();
const isRefusing = (sources: GuardedSources): boolean => sources.isStrict === true && isInCommand(sources);

/**
 * Libraries such as nanoid and uuid call `crypto` only to refill a pool, but read the pool's `length` for each id. In a
 * command, that throws what the refill would. Elsewhere a pool whose refill was refused looks empty, so it is not used.
 */
function guardPool(pool: unknown, sources: GuardedSources, name: string, isFilled: boolean): void {
  if (!types.isUint8Array(pool) || pool.byteLength < POOL_BYTES_MIN) return;
  Reflect.defineProperty(pool, 'length', {
    configurable: true,
    get(): number {
      if (isRefusing(sources)) refuse(sources, name);
      return isFilled ? pool.byteLength : 0;
    },
  });
}

/** Makes the random functions throw in a command. Under earlier rules, the first call causes a warning instead. */
export function guardCrypto(replace: Replace, sources: GuardedSources): void {
  const guard = (target: object, owner: string, name: string): void => {
    const original: unknown = Reflect.get(target, name);
    if (typeof original !== 'function') return;
    const isFill = FILLS.includes(name);
    const apply = (...call: Parameters<typeof Reflect.apply>): unknown => {
      const isRefused = isRefusing(sources);
      if (isFill) guardPool(call[2][0], sources, `${owner}.${name}`, !isRefused);
      if (isRefused) refuse(sources, `${owner}.${name}`);
      if (isInCommand(sources) && sources.hasWarned !== true) {
        sources.hasWarned = true;
        const site = {};
        withStacks(() => Error.captureStackTrace(site, apply));
        sources.warn?.(
          `The machine called ${owner}.${name}(), which gives each replica and each replay another result. Create the ` +
            `value in the caller, and send it in the command. ${SEE_SAFE_CODE}${framesOf(site)}`,
        );
      }
      return Reflect.apply(...call);
    };
    replace(target, name, new Proxy(original, { apply }));
  };
  for (const [target, owner, names] of RANDOM_FUNCTIONS)
    for (const name of names.split(' ')) guard(target, owner, name);
}
