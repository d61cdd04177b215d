/** DOM helpers. Text is always inserted as text, never as HTML. */
import type { Level } from '../../api/status/overview.ts';

const SIGNS: Readonly<Record<Level, string>> = {
  ok: 'M12 2a10 10 0 1 0 0 20a10 10 0 0 0 0-20M7 12.5l3.4 3.4L17 9',
  wait: 'M12 2a10 10 0 1 0 0 20a10 10 0 0 0 0-20M12 6.5V12l3.5 2.5',
  warn: 'M12 2.5L22.5 21H1.5ZM12 9v6M12 17.2v1.2',
  bad: 'M7.8 2h8.4L22 7.8v8.4L16.2 22H7.8L2 16.2V7.8ZM8 8l8 8M16 8l-8 8',
};

/** Returns an element that is known to exist in index.html. */
export function byId<Kind extends Element = HTMLElement>(id: string): Kind {
  return document.getElementById(id) as unknown as Kind;
}

export function inside<Kind extends Element = HTMLElement>(parent: ParentNode, selector: string): Kind {
  return parent.querySelector(selector) as Kind;
}

export function element<Name extends keyof HTMLElementTagNameMap>(
  name: Name,
  properties: Partial<HTMLElementTagNameMap[Name]> = {},
): HTMLElementTagNameMap[Name] {
  return Object.assign(document.createElement(name), properties);
}

/** Sets the text only if it has changed, so that screen readers announce only changes. */
export function setText(target: Element, text: string): void {
  if (target.textContent !== text) target.textContent = text;
}

export function fill(id: string, text: string): void {
  setText(byId(id), text);
}

/** Adds or removes rows until the table's body has `count`, and returns them. */
export function fitRows(id: string, count: number, make: () => HTMLTableRowElement): HTMLTableRowElement[] {
  const body = byId<HTMLTableElement>(id).tBodies[0];
  const rows = Array.from(body.rows);
  for (const row of rows.splice(count)) row.remove();
  while (rows.length < count) rows.push(body.appendChild(make()));
  return rows;
}

/** Replaces a list's items only if its data has changed, which keeps the focus, the selection and the scroll position. */
export function fillList(id: string, data: unknown, make: () => (Node | string)[]): void {
  const [list, key] = [byId(id), JSON.stringify(data)];
  if (list.dataset['key'] !== key) list.replaceChildren(...make());
  list.dataset['key'] = key;
}

export function makeSign(): SVGElement {
  const svg = document.createElementNS('http://www.w3.org/2000/svg', 'svg');
  svg.setAttribute('viewBox', '0 0 24 24');
  svg.setAttribute('class', 'sign');
  svg.setAttribute('aria-hidden', 'true');
  svg.append(document.createElementNS('http://www.w3.org/2000/svg', 'path'));
  return svg;
}

export function setSign(parent: ParentNode, level: Level): void {
  inside(parent, '.sign path').setAttribute('d', SIGNS[level]);
}
