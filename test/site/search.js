/**
 * The search of the documentation site. It fills the dialog of TypeDoc's theme, which handles the keyboard. A result is a
 * section of the manual or a declaration of the API that contains every word of the query.
 */

// biome-ignore lint/correctness/noUnusedVariables: plugin.mjs appends the call, with the entries.
function startSearch(entries) {
  const RESULTS_MAX = 30;
  const folded = entries.map((entry) => ({
    ...entry,
    name: entry.title.toLowerCase(),
    all: `${entry.text} ${entry.place} ${entry.title}`.toLowerCase(),
  }));

  /** Matches in a title count most. In a text, each further match counts less. The manual comes before the API. */
  function score({ name, all, isApi }, words) {
    if (!words.every((word) => all.includes(word))) return 0;
    const phrase = words.join(' ');
    const share = words.filter((word) => name.includes(word)).length / words.length;
    const inTitle = name === phrase ? 30 : name.includes(phrase) ? 15 : 8 * share;
    const weight = isApi ? (name === phrase ? 0.8 : 0.4) : 1;
    return (inTitle + Math.log2(all.split(phrase).length) + 1) * weight;
  }

  function element(tag, className, ...children) {
    const made = Object.assign(document.createElement(tag), { className });
    made.append(...children);
    return made;
  }

  function excerpt({ text }, words) {
    const lower = text.toLowerCase();
    const found = [words.join(' '), ...words].find((word) => lower.includes(word));
    if (found === undefined) return [text.slice(0, 120)];
    const at = lower.indexOf(found);
    const [from, to] = [Math.max(0, at - 40), at + found.length];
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
    function search() {
      const words = input.value.toLowerCase().match(/\S+/g) ?? [];
      const results = (words.length === 0 ? [] : folded)
        .map((entry) => ({ entry, score: score(entry, words) }))
        .filter((result) => result.score > 0)
        .sort((one, other) => other.score - one.score)
        .slice(0, RESULTS_MAX);
      list.replaceChildren(
        ...results.map(({ entry }, at) => {
          const title = element('span', '', element('b', '', entry.title), ' ', element('span', 'place', entry.place));
          const link = element('a', '', title, element('span', 'excerpt', ...excerpt(entry, words)));
          Object.assign(link, { href: base + entry.url, tabIndex: -1 });
          // A result on the same page does not load a new one, which would close the dialog.
          link.addEventListener('click', () => list.closest('dialog').close());
          return Object.assign(element('li', '', link), { id: `result-${at}`, role: 'option', ariaSelected: 'false' });
        }),
      );
      status.replaceChildren(words.length > 0 && results.length === 0 ? element('div', '', 'Nothing was found.') : '');
    }
    input.addEventListener('input', search);
    search();
  }

  if (document.readyState === 'loading') document.addEventListener('DOMContentLoaded', start);
  else start();
}
