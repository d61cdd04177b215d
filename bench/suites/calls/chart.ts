/** Draws latency over throughput as an SVG, with a logarithmic latency axis. */
import type { RatePoint } from './load.ts';

export interface Curve {
  name: string;
  points: readonly RatePoint[];
}

const [WIDTH, HEIGHT, LEFT, RIGHT, TOP, BOTTOM] = [720, 380, 70, 560, 40, 325];
const COLORS = ['#1f6fb2', '#b3541e'];
const X_TICKS = 5;

const label = (x: number, y: number, text: string, anchor: string, color = '#333'): string =>
  `<text x="${x.toFixed(1)}" y="${y.toFixed(1)}" text-anchor="${anchor}" fill="${color}">${text}</text>`;

export function latencyChart(curves: readonly Curve[]): string {
  const all = curves.flatMap(({ points }) => points);
  const step = 10_000 * Math.ceil(Math.max(...all.map(({ perSecond }) => perSecond)) / X_TICKS / 10_000);
  const low = Math.floor(Math.log10(Math.min(...all.map(({ p50Us }) => p50Us))));
  const high = Math.floor(Math.log10(Math.max(...all.map(({ p99Us }) => p99Us)))) + 1;
  const xOf = (rate: number): number => LEFT + ((RIGHT - LEFT) * rate) / (step * X_TICKS);
  const yOf = (us: number): number => BOTTOM - ((BOTTOM - TOP) * (Math.log10(us) - low)) / (high - low);
  const parts = [
    `<rect width="${WIDTH}" height="${HEIGHT}" fill="#fff"/>`,
    label(LEFT, 22, 'Latency of put at fixed arrival rates (10 to 90 % of the maximum)', 'start'),
    label((LEFT + RIGHT) / 2, HEIGHT - 14, 'thousand puts per second', 'middle'),
  ];
  for (let power = low; power <= high; power++) {
    const y = yOf(10 ** power);
    parts.push(`<path d="M${LEFT} ${y.toFixed(1)}H${RIGHT}" stroke="#ddd"/>`);
    parts.push(label(LEFT - 8, y + 4, `${10 ** power / 1000} ms`, 'end'));
  }
  for (let tick = 0; tick <= X_TICKS; tick++)
    parts.push(label(xOf(tick * step), BOTTOM + 18, `${(tick * step) / 1000}`, 'middle'));
  for (const [index, { name, points }] of curves.entries()) {
    for (const [row, quantile] of (['p50Us', 'p99Us'] as const).entries()) {
      const stroke = `fill="none" stroke="${COLORS[index]}" stroke-width="2"${row === 1 ? ' stroke-dasharray="5 4"' : ''}`;
      const line = points.map((point) => `${xOf(point.perSecond).toFixed(1)},${yOf(point[quantile]).toFixed(1)}`);
      const y = TOP + 20 * (2 * index + row);
      parts.push(`<polyline points="${line.join(' ')}" ${stroke}/>`, `<path d="M${RIGHT + 10} ${y}h24" ${stroke}/>`);
      parts.push(label(RIGHT + 40, y + 4, `${name} ${quantile.slice(0, 3)}`, 'start', COLORS[index]));
    }
  }
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${HEIGHT}" font-family="sans-serif" font-size="13">`;
  return `${svg}\n<title>Latency over throughput</title>\n${parts.join('\n')}\n</svg>\n`;
}
