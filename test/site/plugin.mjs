/**
 * The TypeDoc plugin with which `npm run docs` puts the manual beside the API. It takes the navigation from the tables of
 * the manual's index, and writes the data for `search.js`. The site needs no server.
 */
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../../', import.meta.url)).replaceAll('\\', '/');
const MANUAL = `${ROOT}src/docs`;
const HOME = `${ROOT}README.md`;
const CHANGELOG = `${ROOT}CHANGELOG.md`;
const BENCHMARKS = `${ROOT}bench/README.md`;
const INDEX = `${MANUAL}/README.md`;

const read = (path) => readFileSync(path, 'utf8').replaceAll('\r\n', '\n');

/** Returns the groups of the index in order. A heading begins a group, and a table row that begins with a link is a page. */
function readGroups() {
  return read(INDEX)
    .split(/^##+ /m)
    .slice(1)
    .map((text) => ({
      title: text.split('\n', 1)[0],
      pages: Array.from(text.matchAll(/^\| \[(.*?)\]\((.*?)\)/gm), ([, title, link]) => ({
        title,
        path: posix.join(MANUAL, link),
      })),
    }))
    .filter(({ pages }) => pages.length > 0);
}

/** Lists the pages of the manual, the changelog, the benchmarks, and the files of the example that they link to. */
function listDocuments() {
  const pages = readdirSync(MANUAL).filter((name) => name.endsWith('.md'));
  const paths = new Set([HOME, CHANGELOG, BENCHMARKS, ...pages.map((name) => `${MANUAL}/${name}`)]);
  for (const path of paths) {
    if (!path.endsWith('.md')) continue;
    for (const [, link] of read(path).matchAll(/\]\((?!\w+:)([^)#\s]+)/g)) {
      const target = posix.join(posix.dirname(path), link);
      const isFile = statSync(target, { throwIfNoEntry: false })?.isFile();
      if (isFile && target.startsWith(`${MANUAL}/`) && !/\.(?:png|svg)$/.test(target)) paths.add(target);
    }
  }
  paths.delete(HOME);
  return [...paths];
}

/** A browser would download a source file, so it becomes a page with one block of code. */
function markdownOf(path) {
  if (path.endsWith('.md')) return read(path);
  const fence = '`'.repeat(4);
  return `# ${posix.relative(MANUAL, path)}\n\n${fence}${posix.extname(path).slice(1)}\n${read(path)}${fence}\n`;
}

/** The name of a document's HTML file. */
function fileNameOf(path) {
  if (path === INDEX) return 'manual';
  if (path === BENCHMARKS) return 'benchmarks';
  const name = posix.relative(path.startsWith(MANUAL) ? MANUAL : ROOT, path);
  return name.replace(/\.md$/, '').replace(/\W/g, '-').toLowerCase();
}

const ENTITIES = { amp: '&', lt: '<', gt: '>', quot: '"', '#39': "'" };
const escapeHtml = (text) => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;');

function textOf(html) {
  return html
    .replace(/<button.*?<\/button>/g, '')
    .replace(/<(?:br|\/(?:td|th|li|p|pre))\b[^>]*>/g, ' ')
    .replace(/<[^>]*>/g, '')
    .replace(/&(amp|lt|gt|quot|#39);/g, (_, name) => ENTITIES[name])
    .replace(/\s+/g, ' ')
    .trim();
}

/** Returns one search entry for each heading of a rendered page, so that a result leads to its section. */
function sectionsOf(url, html, kind) {
  const body = html.slice(html.indexOf('<div class="col-content">'), html.indexOf('<div class="col-sidebar">'));
  const headings = Array.from(body.matchAll(/<h[1-4] id="(.*?)".*?>(.*?)<\/h\d>/g));
  const rare = headings.findIndex(([, anchor]) => anchor === 'rare-cases');
  const kindAt = (at) => {
    // The top of the changelog is no entry of it, and must be found by its name.
    if (kind === 'changelog') return at === 0 ? 'reference' : kind;
    return rare >= 0 && at >= rare ? 'rare case' : kind;
  };
  return headings.map((heading, at) => ({
    url: at === 0 ? url : `${url}#${heading[1]}`,
    title: textOf(heading[2]),
    place: at === 0 ? 'Manual' : textOf(headings[0][2]),
    text: textOf(body.slice(heading.index + heading[0].length, headings[at + 1]?.index)),
    kind: kindAt(at),
  }));
}

/** A member is listed where it is declared, but a member of an unexported base class is listed at the subclasses. */
const isListed = ({ flags, inheritedFrom }) => !flags.isInherited || inheritedFrom?.reflection === undefined;

function declarationEntry(reflection, url) {
  const summary = (reflection.comment ?? reflection.signatures?.[0]?.comment)?.summary ?? [];
  const text = summary.map((part) => part.text).join('');
  const place = reflection.parent.isProject() ? 'API' : `API: ${reflection.parent.getFriendlyFullName()}`;
  return { url, title: reflection.name, place, text: text.replaceAll('`', ''), kind: 'api' };
}

/** TypeDoc leaves a heading's code spans out of its anchor and of the page's contents, so they become text between tags. */
function keepCodeInHeadings({ tokens, Token }) {
  const token = (type, content) => Object.assign(new Token(type, '', 0), { content });
  const expand = (child) =>
    child.type === 'code_inline'
      ? [token('html_inline', '<code>'), token('text', child.content), token('html_inline', '</code>')]
      : [child];
  for (const [at, { type }] of tokens.entries())
    if (type === 'heading_open') tokens[at + 1].children = tokens[at + 1].children.flatMap(expand);
}

/** The manual's links use the anchors that GitHub gives to headings. */
const anchorOf = (heading) => heading.replace(/[^\w -]/g, '').replaceAll(' ', '-');

export function load(app) {
  const { converter, renderer } = app;
  const documents = new Map();
  const entries = [];
  let order = [];
  let guides = [];

  app.on('bootstrapEnd', () =>
    app.options.setValue('markdownItLoader', (parser) => parser.core.ruler.push('heading_code', keepCodeInHeadings)),
  );

  converter.on('createProject', (_context, project) => {
    for (const path of listDocuments()) {
      const text = markdownOf(path);
      const getLineAndCharacterOfPosition = (at) => ({ line: text.slice(0, at).split('\n').length - 1, character: 0 });
      converter.addDocument(project, { fileName: path, text, getLineAndCharacterOfPosition }, fileNameOf(path));
      documents.set(path, project.documents.at(-1));
    }
  });

  renderer.on('beginRender', ({ project }) => {
    const { router, theme } = renderer;
    // The URLs have been derived from the file names by now, so the pages can take their titles.
    for (const [path, document] of documents) document.name = /^# (.*)/m.exec(markdownOf(path))?.[1] ?? document.name;
    for (const page of [project, ...documents.values()]) router.getSlugger(page).serialize = anchorOf;
    const linkTo = ({ title, path }) => {
      if (path === HOME) return [{ text: title, path: 'index.html' }];
      if (documents.has(path)) return [{ text: title, path: router.getFullUrl(documents.get(path)) }];
      app.logger.warn(`The manual's index lists ${path}, which is not a page of the package.`);
      return [];
    };
    const groups = readGroups().map(({ title, pages }) => ({ text: title, children: pages.flatMap(linkTo) }));
    order = groups.flatMap(({ children }) => children);
    guides = groups.filter(({ text }) => text !== 'Reference').flatMap(({ children }) => children);
    // The index links to the pages of the reference directly, and not to their own list.
    for (const name of readdirSync(MANUAL).filter((name) => /(?<!^README)\.md$/.test(name)))
      if (!order.some(({ path }) => path === router.getFullUrl(documents.get(`${MANUAL}/${name}`))))
        app.logger.warn(`${name} is not in the navigation. Give it a row in src/docs/README.md.`);
    const documentUrls = new Set([...documents.values()].map((document) => router.getFullUrl(document)));
    const modules = theme.buildNavigation(project).filter(({ path }) => !documentUrls.has(path));
    const index = linkTo({ title: 'All pages', path: INDEX });
    theme.getNavigation = () => [...index, ...groups, { text: 'API', children: modules }];
  });

  renderer.on('prepareIndex', (event) => {
    const declarations = event.searchResults.filter((reflection) => !reflection.isDocument());
    for (const reflection of declarations) {
      if (isListed(reflection) && !reflection.name.startsWith('__'))
        entries.push(declarationEntry(reflection, renderer.router.getFullUrl(reflection)));
    }
    event.searchResults = [];
  });

  renderer.on('endPage', (page) => {
    const base = '../'.repeat(page.url.split('/').length - 1);
    const isGuide = guides.some(({ path }) => path === page.url);
    const kind = page.model === documents.get(CHANGELOG) ? 'changelog' : isGuide ? 'guide' : 'reference';
    if (page.model.isDocument() || page.url === 'index.html')
      entries.push(...sectionsOf(page.url, page.contents, kind));
    const at = order.findIndex(({ path }) => path === page.url);
    const step = (to, label) =>
      to ? `<a href="${base}${to.path}">${label}: ${escapeHtml(to.text)}</a>` : '<span></span>';
    const steps =
      at < 0 ? '' : `<nav class="steps">${step(order[at - 1], 'Previous')}${step(order[at + 1], 'Next')}</nav>`;
    page.contents = page.contents
      // Without a server, a link to a folder would show a list of files.
      .replace(/href="((?:\.\.?\/)+)(?=[#"])/g, 'href="$1index.html')
      .replace('</div><div class="col-sidebar">', (end) => `${steps}${end}`);
  });

  // TypeDoc's own index leads only to the top of a page, and cannot find a flag such as --wait, so this replaces it.
  renderer.postRenderAsyncJobs.push(async ({ outputDirectory }) => {
    // A page that is opened without a server cannot load modules. The block keeps the names out of the global scope.
    const ranking = read(`${ROOT}dist/test/site/ranking.js`).replace(/^export /gm, '');
    const script = `{\n${ranking}${read(`${ROOT}test/site/search.js`)}\nstartSearch(search, ${JSON.stringify(entries)});\n}\n`;
    writeFileSync(join(outputDirectory, 'assets', 'search.js'), script);
  });
}
