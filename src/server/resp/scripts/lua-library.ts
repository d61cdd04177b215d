/**
 * Corrects the libraries of a new Lua instance where the WebAssembly build computes something other than Redis. The
 * build passes a number to a command with 14 digits instead of 17, and its C `long` has 32 bits, which cannot hold a
 * time in milliseconds. All callers share the instance, so it also reports when a script changes a library's settings.
 */
import { randomInt } from 'node:crypto';
import type { LuaEngine } from 'lua-redis-wasm';

/** The offset of the read-only flag in a Lua table. The engine has no other way to change its libraries. */
const READ_ONLY_BYTE = 8;
const TABLES = ['_G', 'redis', 'string', 'struct', 'cjson', 'math'];
const ADDRESSES = `return {${TABLES.map((name) => `tostring(${name})`)}}`;

/** The message that a script logs when it changes a setting. */
export const SETTINGS_CHANGED = 'settings changed';
/** The start of the message that a script logs when it calls `setresp`. The version follows. */
export const PROTOCOL_CHOSEN = 'setresp ';
/** The setters of `cjson`, each with the arguments that restore its default. */
const CJSON_DEFAULTS = {
  encode_sparse_array: 'false, 2, 10',
  encode_max_depth: '1000',
  decode_max_depth: '1000',
  encode_number_precision: '14',
  encode_keep_buffer: 'true',
  encode_invalid_numbers: 'false',
  decode_invalid_numbers: 'true',
  decode_array_with_array_mt: 'false',
};

/** Returns a script that undoes every change of a setting. */
export function resetSettings(): string {
  return `${Object.entries(CJSON_DEFAULTS)
    .map(([name, defaults]) => `cjson.${name}(${defaults})`)
    .join(' ')}
collectgarbage('restart') collectgarbage('setpause', 200) collectgarbage('setstepmul', 200)
math.randomseed(${randomInt(2 ** 31)})`;
}

/** A command that raises an error first logs its caller's position, which the error itself must not contain. */
const CORRECTIONS = `
local format, native_tonumber, log = string.format, tonumber, redis.log
local error, pcall, select, type, unpack = error, pcall, select, type, unpack

for _, name in ipairs({'call', 'pcall'}) do
  local send = redis[name]
  redis[name] = function(...)
    local args, count = {...}, select('#', ...)
    for i = 1, count do
      if type(args[i]) == 'number' then args[i] = format('%.17g', args[i]) end
    end
    local ok, reply = pcall(send, unpack(args, 1, count))
    if ok then return reply end
    log(redis.LOG_DEBUG, 'at ' .. select(2, pcall(error, '', 3)))
    error(reply, 0)
  end
end

function redis.log() end

local error_reply = redis.error_reply
function redis.error_reply(text)
  if type(text) == 'string' and text:find(' ', 1, true) then return {err = (text:gsub('^%-', ''))} end
  return error_reply(text)
end

-- Returns the results of a protected call, or raises its error at the script's line. It must be called as a tail call.
local function results_of(name, ok, ...)
  if ok then return ... end
  error(((...):gsub('^user_script:%d+: ', ''):gsub("'%?'", "'" .. name .. "'")), 3)
end

local setresp = redis.setresp
function redis.setresp(version, is_of_host)
  if is_of_host then return setresp(version) end
  local ok, problem = pcall(setresp, version)
  if not ok then return results_of('setresp', ok, problem) end
  log(redis.LOG_DEBUG, '${PROTOCOL_CHOSEN}' .. version)
end

local function report_calls(library, name)
  local set = library[name]
  library[name] = function(...)
    log(redis.LOG_DEBUG, '${SETTINGS_CHANGED}')
    return results_of(name, pcall(set, ...))
  end
end

for name in ('${Object.keys(CJSON_DEFAULTS).join(' ')}'):gmatch('%S+') do report_calls(cjson, name) end
report_calls(math, 'randomseed')
report_calls(_G, 'collectgarbage')

local BASES = {d = 10, i = 10, u = 10, o = 8, x = 16, X = 16}

local function digits_of(n, base)
  if base == 10 then return format('%.0f', n) end
  local text = ''
  while n > 0 do text, n = format('%x', n % base) .. text, math.floor(n / base) end
  return text
end

local function format_long(n, flags, width, precision, kind)
  local head, digits = '', digits_of(math.floor(math.abs(n)), BASES[kind])
  if n < 0 then head = '-'
  elseif kind == 'd' or kind == 'i' then head = flags:match('%+') or flags:match(' ') or ''
  elseif flags:find('#') then head = kind == 'o' and '0' or kind == 'u' and '' or '0x' end
  local is_padded = precision == '' and flags:find('0') and not flags:find('%-')
  local least = is_padded and (native_tonumber(width) or 0) - #head or native_tonumber(precision:sub(2)) or 0
  local text = head .. ('0'):rep(least - #digits) .. digits
  return kind == 'X' and text:upper() or text
end

-- An integer that does not fit in 32 bits is clamped, and then has at least 8 of these digits in every base.
local MAYBE_CLAMPED, find = ('[%dfF]'):rep(8), string.find

function string.format(pattern, ...)
  local ok, text = pcall(format, pattern, ...)
  if not ok then return results_of('format', ok, text) end
  if not find(text, MAYBE_CLAMPED) or type(pattern) ~= 'string' then return text end
  local args, i = {...}, 0
  pattern = pattern:gsub('%%([-+ #0]*)(%d?%d?)(%.?%d?%d?)(.)', function(flags, width, precision, kind)
    if kind == '%' then return end
    i = i + 1
    local n = BASES[kind] and native_tonumber(args[i] or '')
    if not n or not (n >= 2^31 and n < 2^64 or n <= -2^31 and n >= -2^63 and kind:find('[di]')) then return end
    args[i] = format_long(n, flags, width, precision, kind)
    return '%' .. (flags:match('%-') or '') .. width .. 's'
  end)
  return results_of('format', pcall(format, pattern, unpack(args, 1, select('#', ...))))
end

function tonumber(...)
  local text, base = ...
  local ok, n = pcall(native_tonumber, ...)
  if not ok then return results_of('tonumber', ok, n) end
  if n ~= 2^32 - 1 or native_tonumber(base or 10) == 10 then return n end
  local digits = tostring(text):lower():match('%w+')
  if native_tonumber(base) == 16 then return native_tonumber('0x' .. digits:gsub('^0x', '')) end
  n = 0
  for digit in digits:gmatch('.') do n = n * base + native_tonumber(digit, base) end
  return n
end

-- A layout with an integer of more than 4 bytes is converted field by field.
local native, wide = {pack = struct.pack, unpack = struct.unpack, size = struct.size}, {}

local function fields_of(layout)
  local fields, order, alignment = {}, '<', 1
  for kind, digits in layout:gmatch('(%S)(%d*)') do
    if kind == '<' or kind == '>' then order = kind
    elseif kind == '!' then alignment = native_tonumber(digits) or 8
    else
      local size = kind:find('[lLT]') and 8 or (kind == 's' or kind .. digits == 'c0') and 0 or native.size(kind .. digits)
      fields[#fields + 1] = {
        kind = kind, order = order, size = size, layout = order .. kind .. digits,
        is_wide = size > 4 and kind:find('[lLTiI]'),
        alignment = (kind == 'c' or size == 0) and 1 or math.min(size, alignment),
      }
    end
  end
  return fields
end

local function pack_wide(field, value)
  local n = math.modf(native.unpack('d', native.pack('d', value)))
  local text = (native.pack('<I4I4', n % 2^32, math.floor(n / 2^32) % 2^32) .. ('\\0'):rep(24)):sub(1, field.size)
  return field.order == '>' and text:reverse() or text
end

local function unpack_wide(field, text)
  text = (field.order == '>' and text:reverse() or text):sub(1, 8)
  local n = text:byte(-1)
  if n >= 128 and field.kind:find('[il]') then n = n - 256 end
  for i = #text - 1, 5, -1 do n = n * 256 + text:byte(i) end
  return n * 2^32 + native.unpack('<I4', text)
end

function wide.pack(layout, ...)
  local values, i, parts, at = {...}, 0, {}, 0
  for n, field in ipairs(fields_of(layout)) do
    if field.kind ~= 'x' then i = i + 1 end
    local text = field.is_wide and pack_wide(field, values[i]) or native.pack(field.layout, values[i])
    parts[n] = ('\\0'):rep(-at % field.alignment) .. text
    at = at + #parts[n]
  end
  return table.concat(parts)
end

function wide.unpack(layout, data, at)
  local values = {}
  at = at or 1
  for _, field in ipairs(fields_of(layout)) do
    local value
    at = at + (1 - at) % field.alignment
    if field.kind == 'x' then at = native.unpack('x', data, at)
    elseif field.kind == 'c' and field.size == 0 then
      local size = native_tonumber(table.remove(values)) or error("format 'c0' needs a previous size", 0)
      if size == 0 then value = '' else value, at = native.unpack('c' .. size, data, at) end
    else value, at = native.unpack(field.is_wide and 'c' .. field.size or field.layout, data, at) end
    values[#values + 1] = field.is_wide and unpack_wide(field, value) or value
  end
  values[#values + 1] = at
  return unpack(values)
end

function wide.size(layout)
  local at = 0
  for _, field in ipairs(fields_of(layout)) do
    at = at + -at % field.alignment + (field.is_wide and field.size or native.size(field.layout))
  end
  return at
end

for name in pairs(native) do
  struct[name] = function(layout, ...)
    local is_wide = type(layout) == 'string' and (find(layout, '[lLT]') or find(layout, '[iI][5-9]') or find(layout, '[iI]%d%d'))
    return results_of(name, pcall((is_wide and wide or native)[name], layout, ...))
  end
end`;

export const memoryOf = (engine: LuaEngine): Uint8Array =>
  (engine as unknown as { exports: { HEAPU8: Uint8Array } }).exports.HEAPU8;

export function correctLibraries(engine: LuaEngine): void {
  const tables = (engine.eval(ADDRESSES) as Buffer[]).map((text) => Number(text.toString().slice('table: '.length)));
  for (const table of tables) memoryOf(engine)[table + READ_ONLY_BYTE] = 0;
  const failure = engine.eval(CORRECTIONS) as { err: Buffer } | null;
  if (failure !== null) throw new Error(`The Lua libraries could not be corrected: ${failure.err}`);
  for (const table of tables) memoryOf(engine)[table + READ_ONLY_BYTE] = 1;
}
