// The small building blocks of the pages.

/** @import { Child, IconName } from './dom.js' */
/** @import { View } from './types.js' */
import { fill, h, icon } from './dom.js';

/** @typedef {'good' | 'warn' | 'bad' | 'info' | ''} Tone */

/**
 * @param {string} text
 * @param {Tone} [tone]
 */
export const badge = (text, tone = '') => h('span', `badge ${tone}`, text);

/**
 * @param {string} text
 * @param {Tone} tone
 */
export const notice = (text, tone) => h('p', { className: `notice ${tone}`, role: tone === 'bad' ? 'alert' : 'status' }, text);

/**
 * A link to a page of the console.
 * @param {string} route
 * @param {string} text
 */
export const link = (route, text) => h('a', { href: `#/${route}` }, text);

/**
 * @param {string} text
 * @param {() => unknown} action
 * @param {string} [className]
 */
export const button = (text, action, className = '') => h('button', { type: 'button', className, onclick: () => void action() }, text);

/**
 * A button that changes the cluster; disabled in a read-only console.
 * @param {View} view
 * @param {string} text
 * @param {() => unknown} action
 * @param {string} [className]
 */
export function changeButton(view, text, action, className) {
  const element = button(text, action, className);
  if (view.session.readOnly) Object.assign(element, { disabled: true, title: 'The console is read-only' });
  return element;
}

let clusterName = '';

/**
 * The product and the cluster, so that nobody mistakes one cluster for another. Later titles name it too.
 * @param {'div' | 'h1'} tag
 * @param {string} [name]
 */
export function brand(tag, name = '') {
  clusterName = name;
  return h(tag, 'brand', h('img', { src: 'icon.svg', alt: '' }), h('span', {}, 'Millrace', name && h('span', { className: 'cluster', title: name }, name)));
}

/**
 * The title of a page, which also names the browser's tab.
 * @param {string} title
 * @param {{parent?: HTMLElement, badges?: Child, actions?: Child[]}} [parts]
 */
export function heading(title, { parent, badges, actions = [] } = {}) {
  document.title = `${title} · ${clusterName} · Millrace`;
  const crumb = parent && h('h1', { role: 'presentation' }, parent, h('span', 'muted', ' /'));
  return h('header', 'row heading', crumb, h('h1', {}, title), badges, h('div', 'row push', ...actions));
}

/**
 * @param {string} title
 * @param {Child[]} tools
 * @param {...Child} body
 */
export function card(title, tools, ...body) {
  return h('section', 'card', h('header', 'row', h('h2', {}, title), h('div', 'row push', ...tools)), h('div', 'body', ...body));
}

/** A strip of labelled figures. */
export function figures() {
  const element = h('dl', 'card stats');
  /** @param {[label: string, value: string, tone?: Tone][]} all */
  const set = (all) => {
    const figure = all.map(([label, value, tone]) => h('div', 'stat', h('dt', {}, label), h('dd', tone ? `toned ${tone}` : '', value)));
    fill(element, ...figure);
  };
  return { element, set };
}

/**
 * @param {string} title
 * @param {string} text
 * @param {{tone?: Tone, symbol?: IconName, action?: Child}} [options]
 */
export function emptyState(title, text, { tone = '', symbol = 'empty', action } = {}) {
  return h('div', `empty ${tone}`, icon(symbol), h('h2', {}, title), h('p', {}, text), action);
}

/**
 * Links to the subpages of `base`.
 * @param {string} base
 * @param {Record<string, string>} labels By path segment.
 * @param {string} current
 */
export function tabs(base, labels, current) {
  const links = Object.entries(labels).map(([name, label]) => {
    return h('a', { href: `#/${base}/${name}`, ariaCurrent: name === current ? 'page' : null }, label);
  });
  return h('nav', { className: 'tabs', ariaLabel: 'Subpages' }, ...links);
}

/**
 * @param {string} label
 * @param {HTMLElement} control
 * @param {string} [hint]
 */
export function field(label, control, hint) {
  control.ariaLabel = label;
  return h('label', 'field', h('span', {}, label), control, hint && h('span', 'muted small', hint));
}

/** @param {Partial<Omit<HTMLInputElement, 'innerHTML' | 'outerHTML'>>} [properties] */
export const input = (properties) => h('input', { spellcheck: false, autocomplete: 'off', ...properties });

/**
 * @param {string[] | [value: string, label: string][]} options
 * @param {string} [selected]
 */
export function select(options, selected) {
  const element = h('select');
  for (const option of options) {
    const [value, label] = typeof option === 'string' ? [option, option] : option;
    element.append(h('option', { value, selected: value === selected }, label));
  }
  return element;
}

/**
 * @param {string} label
 * @param {boolean} [checked]
 */
export function checkbox(label, checked = false) {
  const box = h('input', { type: 'checkbox', checked });
  return { box, element: h('label', 'check', box, label) };
}

/**
 * A row of buttons of which one is pressed. Calls `choose` for the first at once.
 * @param {string[]} labels
 * @param {(label: string) => void} choose
 */
export function segments(labels, choose) {
  /** @param {string} chosen */
  const press = (chosen) => {
    buttons.forEach((element) => (element.ariaPressed = String(element.textContent === chosen)));
    choose(chosen);
  };
  const buttons = labels.map((label) => button(label, () => press(label), 'compact'));
  press(labels[0] ?? '');
  return h('div', { className: 'segments', role: 'group' }, ...buttons);
}

/**
 * @param {number} done
 * @param {number} total
 */
export const progress = (done, total) => h('progress', { ariaLabel: 'Progress', max: total || 1, value: total ? done : 1 });
