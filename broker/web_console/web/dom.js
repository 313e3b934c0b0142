// Builds elements. Strings become text nodes; nothing in the console parses markup.

/** @typedef {Node | string | number | null | undefined | false} Child */

/**
 * @param {Child[]} children
 * @returns {(Node | string)[]}
 */
function present(children) {
  return children.flatMap((child) => {
    if (child === null || child === undefined || child === false) return [];
    return [typeof child === 'number' ? String(child) : child];
  });
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string | Partial<Omit<HTMLElementTagNameMap[Tag], 'innerHTML' | 'outerHTML'>>} [properties] A string is the class.
 * @param {...Child} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function h(tag, properties = {}, ...children) {
  const element = document.createElement(tag);
  Object.assign(element, typeof properties === 'string' ? { className: properties } : properties);
  element.append(...present(children));
  return element;
}

/**
 * Replaces the children of an element.
 * @param {Element} element
 * @param {...Child} children
 */
export function fill(element, ...children) {
  element.replaceChildren(...present(children));
}

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {...Child} children
 */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...present(children));
  return element;
}

const ICONS = {
  overview: 'M3 12h4l3-8 4 16 3-8h4',
  topics: 'M12 3l9 5-9 5-9-5zM3 12.5l9 5 9-5M3 16.5l9 5 9-5',
  groups: 'M9 11a3.5 3.5 0 100-7 3.5 3.5 0 000 7zM2.5 20a6.5 6.5 0 0113 0M16 4.5a3.5 3.5 0 010 6.3M18 14.5a6.5 6.5 0 013.5 5.5',
  schemas: 'M9 4C5 4 8 12 4 12c4 0 1 8 5 8M15 4c4 0 1 8 5 8-4 0-1 8-5 8',
  transactions: 'M8 4H4v16h4M16 4h4v16h-4M8.5 12l2.5 2.5 4.5-5',
  connectors: 'M9 3v5M15 3v5M6 8h12v3a6 6 0 01-12 0zM12 17v4',
  configs: 'M6 4v9M6 17v3M3.5 15h5M12 4v3M12 11v9M9.5 9h5M18 4v9M18 17v3M15.5 15h5',
  links: 'M10 14a4 4 0 005.7 0l3.5-3.5a4 4 0 00-5.7-5.7L12 6.3M14 10a4 4 0 00-5.7 0l-3.5 3.5a4 4 0 005.7 5.7l1.5-1.5',
  clients: 'M4 5h16v11H4zM9 20h6M12 16v4',
  drives: 'M3 5h18v6H3zM3 13h18v6H3zM7 8h0M7 16h0',
  backups: 'M7 18a4.5 4.5 0 01-.6-9 6 6 0 0111.4 1 4 4 0 01-.8 8M12 20v-8l-3 3M12 12l3 3',
  access: 'M12 3l8 3v6c0 4-3 7.5-8 9-5-1.5-8-5-8-9V6zM9 12l2 2 4-4',
  reassignments: 'M4 8h15l-4-4M20 16H5l4 4',
  theme: 'M20 14A8.5 8.5 0 1110 4a7 7 0 0010 10z',
  clock: 'M12 21a9 9 0 100-18 9 9 0 000 18zM12 7v5l3 2',
  keys: 'M3 6h18v12H3zM7 10h0M11 10h2M17 10h0M8 14h8',
  leave: 'M10 4H5v16h5M10 12h10l-4-4M20 12l-4 4',
  empty: 'M3 13l3-8h12l3 8v6H3zM3 13h5l1 3h6l1-3h5',
  alert: 'M12 3l10 18H2zM12 10v5M12 18h0',
};

/** @typedef {keyof typeof ICONS} IconName */

/** @param {IconName} name */
export function icon(name) {
  return svg('svg', { class: 'icon', viewBox: '0 0 24 24', 'aria-hidden': 'true' }, svg('path', { d: ICONS[name] }));
}
