/**
 * One instance of Redis's Lua 5.1, compiled to WebAssembly. It has 64 MiB of memory, and no access to the host except
 * `redis.call`. This file converts between its values and Redis replies, and words its errors as Redis 7.0 does.
 */
import { type LuaEngine, load, type ReplyValue } from 'lua-redis-wasm';
import { REPLY_BYTES_MAX } from '../../../base/limits.ts';
import { array, bulk, errorLine, integer, latin1, nilOf } from '../replies.ts';
import { correctLibraries, memoryOf, PROTOCOL_CHOSEN, resetSettings, SETTINGS_CHANGED } from './lua-library.ts';
import { JobFailure } from './view.ts';

/** The instructions that one script may execute. They take about 50 ms. */
const STEPS_MAX = 10_000_000;
const MESSAGE_BYTES_MAX = 1000;
const OUT_OF_STEPS = 'Script killed by fuel limit';
/**
 * The lowest part of the instance's C stack. The stack has no guard and grows down into static data, so deep recursion
 * would silently damage later scripts. These bytes are zero until the stack is about to overflow.
 */
const STACK_END = [32 << 10, 48 << 10] as const;
const UNTOUCHED = Buffer.alloc(STACK_END[1] - STACK_END[0]);
/** Placed before a script, so that it is compiled but not run. It is on the first line to keep the line numbers. */
const COMPILE_ONLY = 'do return end ';
/**
 * The engine returns a chunk's last value, and Redis its first. It also converts tables such as `{map=…}` only after
 * `setresp(3)`, and Redis always. The source starts on line 1 here too.
 */
const firstValueOf = (source: string): string =>
  `local value = (function(...) ${source}\nend)() if type(value) == 'table' then redis.setresp(3, true) end return value`;
const REDIS_FIELDS = {
  REDIS_VERSION: { value: '7.0.0' },
  REDIS_VERSION_NUM: { value: 0x070000 },
  replicate_commands: { returns: true },
};

/** The instance has run out of memory or stack, and cannot be used again. */
export class LuaCrash extends Error {}

/** Runs a command for a script, and returns its Redis reply. */
export type HostCall = (args: Buffer[]) => string;

const bytesOf = (text: string): Buffer => Buffer.from(text, 'latin1');

export class Lua {
  /** True until the instance has run a script. */
  isFresh = true;
  readonly #engine: LuaEngine;
  #call: HostCall | undefined;
  /** The line of the last command that raised an error, unless that was a tail call. */
  #failedLine: string | undefined;
  /** True if the last script has changed a setting of a library, which the next one must not inherit. */
  #hasChangedSettings = false;
  /** True if the script has called `setresp(3)`. Its booleans are otherwise 1 and nil. */
  #hasBooleans = false;

  static async open(): Promise<Lua> {
    return new Lua(await load({ limits: { maxFuel: STEPS_MAX }, profile: 'redis-7.0', redisProps: REDIS_FIELDS }));
  }

  private constructor(module: unknown) {
    const call = (args: Buffer[]): ReplyValue => parseReply((this.#call as HostCall)(args), { at: 0 });
    this.#engine = (module as Awaited<ReturnType<typeof load>>).create({
      redisCall: call,
      redisPcall: call,
      log: (_level, message) => {
        const text = latin1(message);
        if (text === SETTINGS_CHANGED) this.#hasChangedSettings = true;
        else if (text.startsWith(PROTOCOL_CHOSEN)) this.#hasBooleans = text.endsWith('3');
        else this.#failedLine = /:(\d+):/.exec(text)?.[1];
      },
    });
    correctLibraries(this.#engine);
  }

  /** Returns the error reply for a script that does not compile. */
  checkSyntax(source: string): string | undefined {
    const value = this.#eval(COMPILE_ONLY + source, [], []);
    return isError(value) ? errorLine(`ERR Error compiling script (new function): ${latin1(value.err)}`) : undefined;
  }

  /**
   * Runs a script and returns its reply.
   *
   * @throws {JobFailure} If it exceeds the limit on steps or on the size of a reply.
   * @throws {LuaCrash} If it exhausts the memory or the stack.
   */
  run(
    script: { source: string; sha: string; keys: string[]; args: string[] },
    protocol: 2 | 3,
    call: HostCall,
  ): string {
    let rejection: string | undefined;
    this.#call = (args): string => {
      const reply = call(args);
      if (reply[0] === '-') rejection = reply.slice(1, -2);
      return reply;
    };
    if (this.#hasChangedSettings) this.#eval(resetSettings(), [], []);
    this.#hasChangedSettings = false;
    this.#hasBooleans = false;
    const value = this.#eval(firstValueOf(script.source), script.keys.map(bytesOf), script.args.map(bytesOf));
    if (!isError(value) || value.meta === undefined)
      return formatReply(value, protocol, { bytes: 0, hasBooleans: this.#hasBooleans });
    let { kind, name, line } = value.meta;
    let message = `${value.code} ${latin1(value.err.subarray(0, MESSAGE_BYTES_MAX)).replace(/\0$/, '')}`;
    if (message.endsWith(OUT_OF_STEPS)) throw new JobFailure(`ERR the script exceeded ${STEPS_MAX} steps`);
    // If a corrected library function raises the error, the engine reports that function's line.
    if (kind === 'command-arg-type' || message === rejection)
      line = Number(this.#failedLine ?? lineOfTailCall(script.source));
    else line = Number(/^ERR user_script:(\d+): /.exec(message)?.[1] ?? line);
    if (kind === 'command-arg-type') message = 'ERR Lua redis lib command arguments must be strings or integers';
    else if (kind === 'global-read')
      message = `ERR user_script:${line}: Script attempted to access nonexistent global variable '${name}'`;
    return this.checkSyntax(script.source) ?? errorLine(`${message} script: ${script.sha}, on @user_script:${line}.`);
  }

  #eval(source: string, keys: Buffer[], args: Buffer[]): ReplyValue {
    this.isFresh = false;
    let value: ReplyValue;
    try {
      value = this.#engine.evalWithArgs(bytesOf(source), keys, args);
    } catch (cause) {
      throw new LuaCrash('The Lua instance aborted.', { cause });
    }
    const memory = memoryOf(this.#engine);
    if (UNTOUCHED.compare(memory, STACK_END[0], STACK_END[1]) !== 0) throw new LuaCrash('The Lua stack overflowed.');
    return value;
  }
}

/** A tail call leaves no position on Lua's stack, so its errors are attributed to the last such call in the script. */
function lineOfTailCall(source: string): number {
  return source.split('\n').findLastIndex((line) => /return\s+redis\.call/.test(line)) + 1 || 1;
}

function isError(value: ReplyValue): value is Extract<ReplyValue, { err: Buffer }> {
  return typeof value === 'object' && value !== null && 'err' in value;
}

/** Parses the RESP2 reply that starts at `cursor.at`. */
function parseReply(reply: string, cursor: { at: number }): ReplyValue {
  const type = reply[cursor.at];
  const end = reply.indexOf('\r\n', cursor.at);
  const line = reply.slice(cursor.at + 1, end);
  cursor.at = end + 2;
  if (type === '+') return { ok: bytesOf(line) };
  if (type === '-') return { err: bytesOf(line) };
  if (type === ':') return BigInt(line);
  const length = Number(line);
  if (length < 0) return null;
  if (type === '*') return Array.from({ length }, () => parseReply(reply, cursor));
  cursor.at += length + 2;
  return bytesOf(reply.slice(end + 2, end + 2 + length));
}

function formatReply(value: ReplyValue, protocol: 2 | 3, used: { bytes: number; hasBooleans: boolean }): string {
  const count = (bytes: number): void => {
    used.bytes += bytes;
    if (used.bytes > REPLY_BYTES_MAX) throw new JobFailure(`ERR the script's reply exceeds ${REPLY_BYTES_MAX} bytes`);
  };
  const text = (bytes: Buffer): string => {
    count(bytes.length);
    return latin1(bytes);
  };
  const each = (values: ReplyValue[]): string[] => values.map((one) => formatReply(one, protocol, used));
  const isResp3 = protocol === 3;
  count(4);
  if (value === null) return nilOf(protocol);
  if (typeof value === 'boolean' && !used.hasBooleans) return value ? integer(1) : nilOf(protocol);
  if (typeof value === 'boolean') return isResp3 ? `#${value ? 't' : 'f'}\r\n` : integer(Number(value));
  if (typeof value !== 'object') return integer(`${value}`);
  if (Buffer.isBuffer(value)) return bulk(text(value));
  if (Array.isArray(value)) return array(each(value));
  if ('ok' in value) return `+${text(value.ok).replace(/[\r\n]/g, ' ')}\r\n`;
  if ('err' in value) return errorLine(`${value.code === undefined ? '' : `${text(value.code)} `}${text(value.err)}`);
  if ('set' in value) return `${isResp3 ? '~' : '*'}${array(each(value.set)).slice(1)}`;
  if ('map' in value) {
    const items = each(value.map.flat());
    return isResp3 ? `%${value.map.length}\r\n${items.join('')}` : array(items);
  }
  if ('double' in value) {
    const number = `${value.double}`.replace('Infinity', 'inf').toLowerCase();
    return isResp3 ? `,${number}\r\n` : bulk(number);
  }
  if ('big_number' in value) {
    const digits = text(value.big_number).replace(/[\r\n]/g, ' ');
    return isResp3 ? `(${digits}\r\n` : bulk(digits);
  }
  const { format, string } = value.verbatim_string;
  return isResp3 ? `=${bulk(`${latin1(format).padEnd(3).slice(0, 3)}:${text(string)}`).slice(1)}` : bulk(text(string));
}
