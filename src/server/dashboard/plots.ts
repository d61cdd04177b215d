/**
 * Draws the dashboard's two kinds of plot: a line chart of a value over time (SVG), and a strip that shows which shards
 * a node leads (canvas).
 */
import { columnsOf } from './scale.ts';

const SVG = 'http://www.w3.org/2000/svg';
const CHARACTER_PX = 7;

export interface Mark {
  /** The position of the event marker on the time axis, from 0 (left) to 1 (right). */
  x: number;
  text: string;
  level: string;
}

interface Line {
  /** One value per second; null if it is missing. */
  values: readonly (number | null)[];
  /** A second series, which is drawn as a dashed line. */
  others?: readonly (number | null)[];
  top: number;
  label: string;
  marks: readonly Mark[];
  /** The index of the value under the cursor. */
  cursor: number | undefined;
  hasWords: boolean;
}

interface ShardMap {
  /** The index of each shard's leader, -1 if it has none, or null if that is unknown. */
  leaders: readonly (number | null)[];
  self: number;
  isUp: boolean;
  /** Maps each shard whose leader changed recently to the time of that change. */
  moved: ReadonlyMap<number, number>;
  selected: number | undefined;
  colours: Readonly<Record<string, string>>;
}

function draw(parent: SVGElement, name: string, attributes: Record<string, string | number>, text = ''): void {
  const element = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, String(value));
  element.textContent = text;
  parent.append(element);
}

export function drawLine(svg: SVGElement, { values, others = [], top, label, marks, cursor, hasWords }: Line): void {
  const { clientWidth: width, clientHeight: height } = svg;
  const head = hasWords ? 20 : 4;
  const x = (index: number): number => (index / (values.length - 1)) * width;
  const y = (value: number): number => head + (1 - value / top) * (height - head - 1);
  svg.replaceChildren();
  svg.setAttribute('viewBox', `0 0 ${width} ${height}`);
  draw(svg, 'path', { class: 'grid', d: `M0 ${y(top)}H${width}M0 ${y(top / 2)}H${width}M0 ${y(0)}H${width}` });

  let line = '';
  let area = '';
  let from = -1;
  for (let index = 0; index <= values.length; index += 1) {
    const value = values[index] ?? null;
    if (value !== null) {
      line += `${from < 0 ? 'M' : 'L'}${x(index).toFixed(1)} ${y(value).toFixed(1)}`;
      area += `${from < 0 ? `M${x(index).toFixed(1)} ${y(0)}L` : 'L'}${x(index).toFixed(1)} ${y(value).toFixed(1)}`;
      if (from < 0) from = index;
    } else if (from >= 0) {
      area += `L${x(index - 1).toFixed(1)} ${y(0)}Z`;
      from = -1;
    }
  }
  if (hasWords) draw(svg, 'path', { class: 'area', d: area });
  draw(svg, 'path', { class: 'line', d: line });
  const steps = others.map((value, index) =>
    value === null
      ? ''
      : `${(others[index - 1] ?? null) === null ? 'M' : 'L'}${x(index).toFixed(1)} ${y(value).toFixed(1)}`,
  );
  draw(svg, 'path', { class: 'line other', d: steps.join('') });
  drawMarks(svg, { marks, width, height, hasWords });
  draw(svg, 'text', { class: 'scale', x: 0, y: y(top) + 12 }, label);
  if (cursor !== undefined) {
    draw(svg, 'path', { class: 'cursor', d: `M${x(cursor)} ${head}V${height}` });
    const value = values[cursor] ?? null;
    if (value !== null) draw(svg, 'circle', { class: 'dot', cx: x(cursor), cy: y(value), r: 3.5 });
  }
}

/** Draws a vertical line for each event. The newest events are labeled first, and older ones only if there is space. */
function drawMarks(
  svg: SVGElement,
  { marks, width, height, hasWords }: Pick<Line, 'marks' | 'hasWords'> & { width: number; height: number },
): void {
  let free = width;
  for (const { x, text, level } of marks.toReversed()) {
    const at = Math.round(x * width) + 0.5;
    draw(svg, 'path', { class: `mark ${level}`, d: `M${at} ${hasWords ? 16 : 0}V${height}` });
    if (!hasWords) continue;
    const length = text.length * CHARACTER_PX;
    const isRight = at + length <= free;
    if (!isRight && (at > free || at < length)) continue;
    draw(svg, 'text', { class: `word ${level}`, x: at, y: 11, 'text-anchor': isRight ? 'start' : 'end' }, text);
    free = (isRight ? at : at - length) - 12;
  }
}

interface ClockAxis {
  from: number;
  seconds: number;
  every: number;
  format: (at: number) => string;
  end: string;
}

export function drawClock(svg: SVGElement, { from, seconds, every, format, end }: ClockAxis): void {
  const { clientWidth: width, clientHeight: height } = svg;
  svg.replaceChildren();
  svg.setAttribute('viewBox', `0 0 ${width} ${height}`);
  for (let at = Math.ceil(from / every) * every; at < from + seconds * 1000; at += every) {
    const x = ((at - from) / (seconds * 1000)) * width;
    if (x > 24 && x < width - 84) draw(svg, 'text', { class: 'scale', x, y: 12, 'text-anchor': 'middle' }, format(at));
  }
  draw(svg, 'text', { class: 'scale', x: width, y: 12, 'text-anchor': 'end' }, end);
}

/**
 * Draws one node's row of shards, with a box for each shard. A box is filled if the node leads the shard, pale if it
 * follows, and outlined if the shard has no leader. If the node is down or the leaders are unknown, the boxes shrink to a thin line.
 */
export function drawMap(canvas: HTMLCanvasElement, map: ShardMap): void {
  const { leaders, self, isUp, moved, selected, colours } = map;
  const ratio = window.devicePixelRatio || 1;
  canvas.width = Math.round(canvas.clientWidth * ratio);
  canvas.height = Math.round(canvas.clientHeight * ratio);
  const { size, columns } = columnsOf(leaders.length, canvas.clientWidth);
  const paint = canvas.getContext('2d');
  if (paint === null) return;
  const step = canvas.width / columns;
  const gap = Math.round(ratio * (step > 20 * ratio ? 2 : 1));
  const high = canvas.height;
  paint.font = `600 ${11 * ratio}px system-ui, sans-serif`;
  paint.textAlign = 'center';
  paint.textBaseline = 'middle';
  for (let column = 0; column < columns; column += 1) {
    const from = column * size;
    const group = leaders.slice(from, from + size);
    const led = group.filter((leader) => leader === self).length / group.length;
    const without = group.filter((leader) => leader === -1).length / group.length;
    const x = Math.round(column * step);
    const width = Math.round((column + 1) * step) - x - gap;
    const fill = (colour: string, y: number, height: number): void => {
      paint.fillStyle = colours[colour] ?? '';
      paint.fillRect(x, y, width, height);
    };
    if (!isUp || group.includes(null)) fill('away', high - ratio, ratio);
    else if (without === 1) {
      paint.strokeStyle = colours['none'] ?? '';
      paint.lineWidth = 1.5 * ratio;
      paint.strokeRect(x + ratio, ratio, width - 2 * ratio, high - 2 * ratio);
    } else {
      fill('follows', 0, high);
      fill('leads', Math.round(high * (1 - led)), Math.round(high * led));
      if (without > 0) fill('none', 0, Math.max(3 * ratio, Math.round(high * without)));
    }
    if (led === 1 && size === 1 && moved.has(from)) fill('fresh', 0, 3 * ratio);
    if (led === 1 && step > 20 * ratio) {
      paint.fillStyle = colours['paper'] ?? '';
      paint.fillText(String(from), x + width / 2, high / 2 + ratio);
    }
    if (selected !== undefined && selected >= from && selected < from + size) {
      paint.fillStyle = colours['ink'] ?? '';
      paint.fillRect(x - gap, 0, gap, high);
      paint.fillRect(x + width, 0, gap, high);
    }
  }
}
