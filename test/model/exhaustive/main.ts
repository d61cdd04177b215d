/**
 * `node dist/test/model/exhaustive/main.js [--scope=NAME …] [--states=N] [--depth=N]` explores the scopes of
 * scopes.ts on the real Paxos core, and prints one line per scope. After a violation it prints the steps
 * that lead to it, and exits with 1.
 */
import { type Bounds, Explorer, type Report } from './explorer.ts';
import { openReplicaClass } from './open-core.ts';
import { SCOPES, STATES_MAX, scopeOf } from './scopes.ts';

const bounds: Partial<Bounds> = {};
const names: string[] = [];
for (const argument of process.argv.slice(2)) {
  const [flag, value] = argument.split('=') as [string, string | undefined];
  if (flag === '--scope' && value !== undefined) names.push(value);
  else if (flag === '--states' && value !== undefined) bounds.statesMax = Number(value);
  else if (flag === '--depth' && value !== undefined) bounds.depthMax = Number(value);
  else throw new Error(`unknown flag ${argument}: use --scope=NAME, --states=N or --depth=N`);
}

const replicaClass = await openReplicaClass();
for (const scope of names.length === 0 ? SCOPES : names.map(scopeOf)) {
  const started = process.hrtime.bigint();
  const statesMax = scope.statesMax ?? STATES_MAX;
  const report = new Explorer(replicaClass, scope, { statesMax, depthMax: 1000, ...bounds }).run();
  print(report, Number(process.hrtime.bigint() - started) / 1e9);
  if (report.violation !== '') process.exitCode = 1;
}

function print(report: Report, seconds: number): void {
  const { scope, states, depth, isComplete, memberStates, transitions, messages, chosenStates } = report;
  const extent = isComplete ? 'complete' : 'incomplete';
  console.log(
    `${scope}: ${states} states (${extent}), depth ${depth}, ${Math.round(states / seconds)} states/s, ` +
      `${memberStates} member states, ${transitions} calls of the core, ${messages} messages, ` +
      `states by slots chosen ${chosenStates.join('/')}, with two leaders ${report.twoLeaders}, applied ${report.applied}, ` +
      `with a filled gap ${report.filledGaps}`,
  );
  if (report.violation === '') return;
  console.log(`VIOLATION ${report.violation}`);
  for (const step of report.trace) console.log(`  ${step}`);
}
