/**
 * The search dialog of the documentation site. It fills the dialog of TypeDoc's theme, which handles the keyboard, with
 * the results of `search` in `ranking.ts`.
 */

// biome-ignore lint/correctness/noUnusedVariables: plugin.mjs appends the call.
function startSearch(search, entries) {
  function element(tag, className, ...children) {
    const made = Object.assign(document.createElement(tag), { className });
    made.append(...children);
    return made;
  }

  function excerpt({ text }, mark) {
    if (mark === undefined) return [text.slice(0, 120)];
    const [at, to] = mark;
    const from = Math.max(0, at - 40);
    return [
      from > 0 ? '…' : '',
      text.slice(from, at),
      element('mark', '', text.slice(at, to)),
      text.slice(to, to + 90),
    ];
  }

  function start() {
    const [input, list, status] = ['input', 'results', 'status'].map((id) =>
      document.getElementById(`tsd-search-${id}`),
    );
    const base = document.documentElement.dataset.base.replace(/\/?$/, '/');
    function show() {
      const results = search(entries, input.value);
      list.replaceChildren(
        ...results.map(({ entry, mark }, at) => {
          const title = element('span', '', element('b', '', entry.title), ' ', element('span', 'place', entry.place));
          const link = element('a', '', title, element('span', 'excerpt', ...excerpt(entry, mark)));
          Object.assign(link, { href: base + entry.url, tabIndex: -1 });
          // A result on the same page does not load a new one, which would close the dialog.
          link.addEventListener('click', () => list.closest('dialog').close());
          return Object.assign(element('li', '', link), { id: `result-${at}`, role: 'option', ariaSelected: 'false' });
        }),
      );
      const hasFailed = input.value.trim() !== '' && results.length === 0;
      status.replaceChildren(hasFailed ? element('div', '', 'Nothing was found.') : '');
    }
    input.addEventListener('input', show);
    show();
  }

  if (document.readyState === 'loading') document.addEventListener('DOMContentLoaded', start);
  else start();
}
