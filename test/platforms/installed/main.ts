/**
 * `npm run verify -- installed` installs the packed package into an empty folder. It checks the size, runs the README's
 * commands on each npm, package linters, bundlers and Yarn 4. It also checks the refusal of an unsupported Node.js, which
 * it installs with micromamba. Run `npm run binaries` first.
 */
import * as assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { useFrameworks } from './frameworks.ts';
import { install, installNode, manual, pack, readmeExample, run, Steps, webpackSettings, withFolder } from './kit.ts';
import { useNitro } from './nitro.ts';
import { useTarballCommands } from './readme-commands.ts';
import { validateManifests } from './schemas.ts';
import { useYarn } from './yarn.ts';

/** The oldest release on which a program may still run before its upgrade. */
const UNSUPPORTED_NODE = '20';
const SYSTEMS = ['darwin', 'linux', 'linuxmusl', 'win32'];
/** The indirect dependencies: piscina's optional addon, with its binary for this system, and those of the polyfill. */
const INDIRECT = /^(@napi-rs\/nice|temporal-spec$|temporal-utils$)/;
const BYTES_MAX = 14.7e6;

const BODY = `
const cluster = await openCluster({ durability: 'memory', shards: 1, native: process.argv[2] ?? 'auto' });
await cluster.propose('k', kv.put('k', 'hello'));
const reply = await cluster.read('k', kv.get('k'));
console.log(new TextDecoder().decode(kv.decodeReply(reply).value));
await cluster.close();
`;
const IMPORTED = `import { kv, openCluster } from 'synod';\n${BODY}`;
const REQUIRED = `const { kv, openCluster } = require('synod');\n(async () => {${BODY}})().catch((error) => {\n  console.log(error.message);\n});\n`;

function main(): void {
  const steps = new Steps();
  withFolder((folder) => {
    const tarball = pack(folder);
    const app = join(folder, 'app');
    const start = performance.now();
    install(app, tarball);
    const seconds = ((performance.now() - start) / 1000).toFixed(1);
    writeFileSync(join(app, 'app.mjs'), IMPORTED);
    writeFileSync(join(app, 'app.cjs'), REQUIRED);
    const modules = join(app, 'node_modules');
    const [packages, bytes] = [packagesIn(modules), bytesIn(modules)];
    steps.check(`${packages.length} packages, ${(bytes / 1e6).toFixed(1)} MB, in ${seconds} s`, () => {
      const { dependencies } = JSON.parse(readFileSync(join(modules, 'synod', 'package.json'), 'utf8'));
      const direct = packages.filter((name) => !INDIRECT.test(name));
      assert.deepEqual(direct.sort(), ['synod', ...Object.keys(dependencies)].sort());
      assert.ok(bytes <= BYTES_MAX);
    });
    usePrebuilt(steps, app);
    steps.check("the README's example runs", () => {
      writeFileSync(join(app, 'example.mjs'), readmeExample());
      assert.equal(run(app, process.execPath, 'example.mjs'), 'hello\n');
    });
    useTarballCommands(steps, folder);
    lint(steps, folder, tarball);
    load(steps, folder, app);
    observe(steps, app, tarball);
    bundle(steps, folder, app);
    useFrameworks(steps, folder, tarball);
    useNitro(steps, folder, tarball);
    useYarn(steps, folder, tarball);
    validateManifests(steps, join(folder, 'schemas'), app);
  });
  steps.finish();
}

/**
 * Removes the locally built addon, which would be loaded first, so that later steps use the prebuilt one as other
 * machines do.
 */
function usePrebuilt(steps: Steps, app: string): void {
  const synod = join(app, 'node_modules', 'synod');
  steps.check('it contains every binary that npm run binaries builds', () => {
    const names = SYSTEMS.flatMap((system) => [`${system}-arm64.node`, `${system}-x64.node`]);
    assert.deepEqual(readdirSync(join(synod, 'prebuilds')).sort(), names);
  });
  steps.check('the prebuilt addon of this system runs', () => {
    rmSync(join(synod, 'native', 'build'), { recursive: true, force: true });
    assert.equal(run(app, process.execPath, 'app.mjs', 'required'), 'hello\n');
  });
}

function lint(steps: Steps, folder: string, tarball: string): void {
  const tool = (name: string, ...args: string[]) =>
    run(folder, 'npm', 'exec', '--yes', `--package=${name}`, '--', ...args, tarball);
  steps.check('publint finds nothing', () => {
    assert.match(tool('publint@0.3.25', 'publint', '--strict'), /All good/);
  });
  // CommonJS gets the same ES module by require().
  steps.check('its types resolve', () => {
    tool('@arethetypeswrong/cli@0.18.6', 'attw', '--profile', 'esm-only');
  });
}

function load(steps: Steps, folder: string, app: string): void {
  steps.check('import, require, and without the addon', () => {
    for (const args of [['app.mjs'], ['app.cjs'], ['app.mjs', 'off']])
      assert.equal(run(app, process.execPath, ...args), 'hello\n');
  });
  steps.check(`on Node.js ${UNSUPPORTED_NODE}, the library and the command name the release that they need`, () => {
    const node = installNode(join(folder, 'node'), UNSUPPORTED_NODE);
    for (const program of ['app.mjs', 'app.cjs', 'node_modules/.bin/synod'])
      assert.throws(() => run(app, node, program), /Synod needs Node\.js 26 or later/);
  });
}

const OBSERVED = `
import { BasicTracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-base';
import { trace } from '@opentelemetry/api';
import { Registry } from 'prom-client';
import { kv, openCluster, registerMetrics } from 'synod';
const exporter = new InMemorySpanExporter();
trace.setGlobalTracerProvider(new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }));
await import('./tracing.mjs');
const cluster = await openCluster({ durability: 'memory', shards: 1 });
const registry = new Registry();
registerMetrics(registry, cluster);
await cluster.propose('k', kv.put('k', 'hello'));
console.log(exporter.getFinishedSpans().map(({ name }) => name).join());
console.log(/^synod_replica_commands_total\\{.*\\} 1$/m.test(await registry.metrics()));
await cluster.close();
`;

/** Checks that the manual's tracing example creates spans, and that a prom-client registry accepts the metrics. */
function observe(steps: Steps, app: string, tarball: string): void {
  const folder = `${app}-observed`;
  install(folder, tarball, '@opentelemetry/api@1', '@opentelemetry/sdk-trace-base@2', 'prom-client@15');
  const example = /```js\n(\/\/ tracing\.mjs[\s\S]*?)```/.exec(manual())?.[1] ?? '';
  writeFileSync(join(folder, 'tracing.mjs'), example);
  writeFileSync(join(folder, 'observed.mjs'), OBSERVED);
  steps.check('OpenTelemetry gets spans, prom-client metrics', () => {
    assert.equal(run(folder, process.execPath, 'observed.mjs'), 'synod propose\ntrue\n');
  });
}

function bundle(steps: Steps, folder: string, app: string): void {
  const tools = join(folder, 'tools');
  install(tools, 'esbuild@0.28.2', 'webpack@5.114.6', 'webpack-cli@8.1.2');
  const tool = (name: string): string => join(tools, 'node_modules', '.bin', name);
  const esbuild = tool('esbuild');
  const build = (...flags: string[]) => run(app, esbuild, '--bundle', '--platform=node', '--log-level=error', ...flags);
  steps.check('bundled by esbuild it works when it is external', () => {
    build('app.mjs', '--format=esm', '--external:synod', '--outfile=out/external.mjs');
    assert.equal(run(app, process.execPath, 'out/external.mjs'), 'hello\n');
  });
  steps.check('bundled by webpack it works with the settings of the manual', () => {
    const output = "output: { path: __dirname + '/out', filename: 'webpack.cjs' }";
    const config = `{ mode: 'production', entry: './app.cjs', ${webpackSettings()}, ${output} }`;
    writeFileSync(join(app, 'webpack.config.cjs'), `module.exports = ${config};\n`);
    run(app, tool('webpack'), '--config', 'webpack.config.cjs');
    assert.equal(run(app, process.execPath, 'out/webpack.cjs'), 'hello\n');
  });
  steps.check('bundled without being external, it explains the problem', () => {
    build('app.cjs', '--format=cjs', '--outfile=out/inside.cjs');
    assert.match(run(app, process.execPath, 'out/inside.cjs'), /Mark it as external/);
    build('app.mjs', '--format=esm', '--outfile=out/inside.mjs');
    assert.throws(() => run(app, process.execPath, 'out/inside.mjs'), /Mark it as external/);
  });
}

function packagesIn(modules: string): string[] {
  const folders = readdirSync(modules).filter((name) => !name.startsWith('.'));
  return folders.flatMap((name) =>
    name.startsWith('@') ? readdirSync(join(modules, name)).map((one) => `${name}/${one}`) : name,
  );
}

function bytesIn(folder: string): number {
  const files = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  return files.reduce((sum, entry) => sum + statSync(join(entry.parentPath, entry.name)).size, 0);
}

main();
