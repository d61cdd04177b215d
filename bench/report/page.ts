/** Writes the page of `--html`: the plots and the table in one file, with Chart.js inlined so that it works offline. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import type { Row } from '../harness/row.ts';
import { headlineTable } from './headline-table.ts';
import { plotsOf } from './plots.ts';
import { replicatedTable } from './replicated-table.ts';
import { tenantsTable } from './tenants-table.ts';

const STYLE = `
  body { font: 15px/1.5 system-ui, sans-serif; color: #1d232a; background: #fff; max-width: 66rem; margin: 2rem auto; padding: 0 1rem }
  h2 { margin: 2.5rem 0 0 }
  p { color: #4b5561; margin: .3rem 0 1rem; overflow-wrap: anywhere }
  pre { font-size: 13px; overflow-x: auto; background: #f5f6f8; padding: 1rem }
  div { position: relative }`;

/** Runs in the browser. A logarithmic axis gets a label and a line only at round values. */
const DRAW = `
  Chart.defaults.font.size = 13;
  Chart.defaults.color = '#1d232a';
  for (const [index, config] of configs.entries()) {
    if (config === null) continue;
    for (const [name, scale] of Object.entries(config.options.scales)) {
      if (scale.type !== 'logarithmic') continue;
      const values = config.data.datasets.flatMap(({ data }) => data.map((point) => point?.y ?? point)).filter(Boolean);
      const isRound = (value) => (name === 'x' ? /^1e/ : /^[125]e/).test(value.toExponential());
      scale.min = 10 ** Math.floor(Math.log10(Math.min(...values)));
      scale.max = 1.5 * Math.max(...values);
      scale.ticks = { autoSkip: false, callback: (value) => (isRound(value) ? value.toLocaleString('en-US') : null) };
    }
    new Chart(document.getElementById('plot-' + index), config);
  }`;

const escaped = (text: string): string => text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);

export function pageOf(rows: readonly Row[], conditions: readonly string[]): string {
  // The plots that were measured come first.
  const plots = plotsOf(rows).sort((a, b) => Number(a.config === undefined) - Number(b.config === undefined));
  const sections = plots.map(({ title, about, command, height, config }, index) => {
    const canvas = `<canvas id="plot-${index}" role="img" aria-label="${title}"></canvas>`;
    const content =
      config === undefined
        ? `<p>This run did not measure it. <code>npm run bench -- ${command}</code> does.</p>`
        : `<p>${about}</p>\n<div style="height: ${height}px">${canvas}</div>`;
    return `<h2>${title}</h2>\n${content}`;
  });
  const figures = [...headlineTable(rows), ...replicatedTable(rows), ...tenantsTable(rows)].slice(1).join('\n');
  const isDisturbed = rows.some((row) => row['disturbed'] === true);
  const configs = JSON.stringify(plots.map(({ config }) => config)).replaceAll('<', '\\u003c');
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<link rel="icon" href="data:,">
<title>Synod benchmark</title>
<style>${STYLE}</style>
<h1>Synod benchmark</h1>
<p>${conditions.map(escaped).join('<br>')}</p>
${isDisturbed ? '<p><strong>Other programs used the processors during this run, so its figures are too low.</strong></p>' : ''}
${sections.join('\n')}
${figures === '' ? '' : `<h2>The figures</h2>\n<pre>${escaped(figures)}</pre>`}
<script>${library()}</script>
<script>const configs = ${configs};${DRAW}</script>
</html>
`;
}

/** Returns the browser build of Chart.js, which its package contains but does not export. */
function library(): string {
  const folder = dirname(createRequire(import.meta.url).resolve('chart.js'));
  return readFileSync(join(folder, 'chart.umd.min.js'), 'utf8').replace(/^\/\/# sourceMappingURL.*/m, '');
}
