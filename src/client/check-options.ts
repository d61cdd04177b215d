/** Validates the options of `openClient` and the arguments of a client's calls. */

import { inspect, types } from 'node:util';
import { timedOutUnsent } from '../api/deadline.ts';
import { checkOptionNames } from '../api/option-names.ts';
import { SynodError } from '../base/errors.ts';
import { PAYLOAD_BYTES_MAX } from '../base/limits.ts';
import { isUndefinedIn, undefinedOption } from '../base/undefined-option.ts';
import { refuseTooLarge } from '../wire/command-size.ts';
import { TIMEOUT_MS_MAX } from './node-pool.ts';

const CLIENT_OPTIONS = ['url', 'tls', 'token', 'timeoutMs', 'machine'];
const TLS_OPTIONS = ['ca', 'cert', 'key'];

const invalid = (message: string): SynodError => new SynodError('ERR_SYNOD_CONFIG', message);

export function checkClientOptions(options: { tls?: object; timeoutMs?: number }): void {
  if (typeof options !== 'object' || options === null)
    throw invalid("Invalid options: expected an object such as { url: 'http://127.0.0.1:7200' }.");
  checkOptionNames('openClient', options, CLIENT_OPTIONS);
  checkOptionNames('tls', options.tls, TLS_OPTIONS);
  const unset = isUndefinedIn(options, 'tls') ? 'tls' : isUndefinedIn(options.tls, 'ca') ? 'tls.ca' : undefined;
  if (unset !== undefined && parseUrls(Reflect.get(options, 'url')).some(({ protocol }) => protocol === 'https:'))
    throw undefinedOption(unset, 'Omit it to trust every authority that Node.js trusts.');
  if (process.permission?.has('net') === false)
    throw invalid('The process runs with --permission, so it cannot connect to a node. Add --allow-net.');
  const limit = options.timeoutMs;
  if (limit !== undefined && !(typeof limit === 'number' && limit >= 0))
    throw invalid(`Invalid timeoutMs: expected a number of milliseconds, 0 or more, got ${inspect(limit)}.`);
}

export function checkPayload(bytes: Uint8Array): void {
  if (!types.isUint8Array(bytes)) throw invalid('A command or query must be a Uint8Array.');
  const refusal = refuseTooLarge(bytes, PAYLOAD_BYTES_MAX);
  if (refusal !== undefined) throw refusal;
}

/**
 * Validates a timeout and caps it at the longest timer delay. A timeout of 0 means no deadline, and a negative
 * one has already passed.
 */
export function checkTimeout(timeout: number): number {
  if (typeof timeout === 'number' && timeout < 0) throw timedOutUnsent();
  if (typeof timeout === 'number' && !Number.isNaN(timeout)) return Math.min(timeout || TIMEOUT_MS_MAX, TIMEOUT_MS_MAX);
  throw invalid(`Invalid timeout: expected a number of milliseconds, got ${String(timeout)}.`);
}

export function checkSignal(signal: AbortSignal | null | undefined): AbortSignal | undefined {
  if (signal === undefined || signal === null) return undefined;
  if (typeof signal.addEventListener === 'function') return signal;
  throw invalid('Invalid signal: expected an AbortSignal.');
}

export function checkToken(token: string | undefined): string | undefined {
  const trimmed = String(token ?? '').trim();
  if (/^[\x21-\x7e]*$/.test(trimmed)) return trimmed || undefined;
  throw invalid('Invalid token: expected the single line that `synod token` printed or saved.');
}

export function parseUrls(given: unknown): URL[] {
  const texts = Array.isArray(given) ? given.map(String) : given ? String(given).split(',') : [];
  if (texts.length === 0) throw invalid('url: pass the address of at least one node.');
  return texts.map((text) => {
    const url = URL.canParse(text.trim()) ? new URL(text.trim()) : undefined;
    if (url?.protocol === 'http:' || url?.protocol === 'https:') return url;
    throw invalid(`Invalid url: expected an address such as http://127.0.0.1:7200, got ${JSON.stringify(text)}.`);
  });
}
