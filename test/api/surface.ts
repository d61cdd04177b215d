/** Lists what the package offers besides its types, one fact per line. Wording is left out, because it may change. */
import { DESCRIPTIONS, nameOf } from '../../src/api/status/prometheus.ts';
import { ERROR_CODES } from '../../src/base/errors.ts';
import { EXIT_CODES } from '../../src/cli/args/exit-codes.ts';
import { kebabCase } from '../../src/cli/args/flags.ts';
import { describeFlag } from '../../src/cli/args/parser.ts';
import { SETTINGS } from '../../src/config/settings.ts';
import { OPENAPI } from '../../src/server/http/openapi.ts';
import { ROUTES } from '../../src/server/http/routes.ts';
import { COMMANDS as REDIS_COMMANDS } from '../../src/server/resp/command-table.ts';
import { type Listed, listCommands } from './commands.ts';

interface Operation {
  parameters?: { name: string; in: string; required?: boolean; schema?: { default?: unknown } }[];
  responses: object;
}

export async function listSurface(): Promise<string[]> {
  const commands = (await listCommands()).flatMap(listCommand);
  return [
    SETTINGS.map(({ name, scope, default: preset }) => `setting ${name} (${scope})${withDefault(preset)}`),
    Object.entries(ERROR_CODES).map(([code, { retryable }]) => `error ${code} (${retryable ? 'retryable' : 'final'})`),
    Object.keys(EXIT_CODES).map((code) => `exit code ${code}`),
    commands,
    listRoutes(),
    Array.from(REDIS_COMMANDS.keys(), (name) => `redis ${name}`),
    listMetrics(),
  ].flatMap((lines) => [...new Set(lines)].sort());
}

const withDefault = (value: unknown): string => (value === undefined ? '' : ` = ${value}`);

function listCommand({ name, command }: Listed): string[] {
  // The default of a flag that stands for a setting is listed with that setting.
  const presetOf = (text: string) =>
    /; SYNOD_\w+\)$/.test(text) ? undefined : /[(,;] ?default:? (.*)\)$/.exec(text)?.[1];
  const flags = command?.flags.map((flag) => ` --${kebabCase(flag.name)}${withDefault(presetOf(describeFlag(flag)))}`);
  return ['', ...(flags === undefined ? [] : [' --help', ...flags])].map((flag) => `command ${name}${flag}`);
}

function listRoutes(): string[] {
  const lines = [...ROUTES].map(([path, { method, role = 'operate' }]) => `route ${path} ${method} role ${role}`);
  for (const [path, operations] of Object.entries(OPENAPI.paths)) {
    for (const [method, { parameters = [], responses }] of Object.entries(operations as Record<string, Operation>)) {
      const route = `route ${path} ${method.toUpperCase()}`;
      for (const { name, in: place, required, schema } of parameters)
        lines.push(`${route} ${place} ${name}${required ? ' (required)' : ''}${withDefault(schema?.default)}`);
      for (const status of Object.keys(responses)) lines.push(`${route} status ${status}`);
    }
  }
  return lines;
}

/** A status field without a description is a metric too. The declarations of the status types cover those. */
function listMetrics(): string[] {
  return Object.entries(DESCRIPTIONS).flatMap(([path, { type }]) => {
    const at = path.lastIndexOf('.');
    const [kind, field] = [path.slice(0, at), path.slice(at + 1)];
    return [`metric ${nameOf(kind, field)} (${type})`];
  });
}
