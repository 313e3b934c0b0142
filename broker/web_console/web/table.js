// A table that sorts, filters and pages. Only one page of rows exists in the DOM, and a refresh
// replaces only the rows that changed, so focus and selection survive it.

/** @import { Child } from './dom.js' */
import { fill, h } from './dom.js';
import { count } from './format.js';
import { button, emptyState, input } from './widgets.js';

const PAGE_ROWS = 50;
const FOCUSABLE = 'a, button:enabled';
const collator = new Intl.Collator('en', { numeric: true });

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => string | number | null} [value] Sorts and, if it is text, filters.
 * @property {(row: Row) => Child | Child[]} [cell] The value by default.
 * @property {string} [kind] The class of the cells.
 */

/**
 * @template Row
 * @typedef {object} TableOptions
 * @property {Column<Row>[]} columns
 * @property {(row: Row) => string} key
 * @property {() => HTMLElement} empty
 * @property {string} [title]
 * @property {string} [filter] The label of the filter box.
 * @property {Child[]} [tools]
 * @property {boolean} [isLog] Rows never change, and all are on one page.
 * @property {(row: Row) => void} [open] Called for a click anywhere in a row.
 */

/**
 * A right-aligned column of numbers.
 * @template Row
 * @param {string} title
 * @param {(row: Row) => ?number} value
 * @param {(value: ?number) => Child} [format]
 * @returns {Column<Row>}
 */
export function numbers(title, value, format = count) {
  return { title, value, cell: (row) => format(value(row)), kind: 'number' };
}

/** @template Row */
export class Table {
  /** @type {Row[]} */
  #rows = [];
  /** @type {Map<string, {state: string, element: HTMLTableRowElement}>} */
  #shown = new Map();
  /** @type {{column: Column<Row>, sign: number} | null} */
  #order = null;
  #page = 0;
  #options;
  #body = h('tbody');
  #empty = h('div');
  #filter = input({ type: 'search', className: 'filter' });
  #range = h('span', 'muted small');
  #previous = button('Previous', () => this.#turn(-1), 'compact push');
  #next = button('Next', () => this.#turn(1), 'compact');
  #footer = h('footer', 'row', this.#range, this.#previous, this.#next);

  /** @param {TableOptions<Row>} options */
  constructor(options) {
    this.#options = options;
    const { title, filter, tools = [] } = options;
    Object.assign(this.#filter, { placeholder: filter, ariaLabel: filter, oninput: () => this.#turn(-Infinity) });
    this.#filter.onkeydown = (event) => this.#moveFocus(event);
    this.#body.onkeydown = (event) => this.#moveFocus(event);
    const header = h('header', 'row', title && h('h2', {}, title), filter && this.#filter, ...tools);
    this.#filter.classList.toggle('push', Boolean(title));
    header.hidden = header.childElementCount === 0;
    const head = h('thead', {}, h('tr', {}, ...options.columns.map((column) => this.#header(column))));
    this.element = h('section', 'card', header, h('div', 'scroll', h('table', {}, head, this.#body)), this.#empty, this.#footer);
  }

  /** @param {Row[]} rows */
  set(rows) {
    this.#rows = [...rows];
    this.#sort();
    this.#render();
  }

  /** @param {Column<Row>} column */
  #header(column) {
    const isNumber = column.kind === 'number';
    const sort = () => {
      const sign = this.#order?.column === column ? -this.#order.sign : isNumber ? -1 : 1;
      this.#order = { column, sign };
      this.element.querySelector('[aria-sort]')?.removeAttribute('aria-sort');
      cell.ariaSort = sign > 0 ? 'ascending' : 'descending';
      this.#sort();
      this.#turn(-Infinity);
    };
    const cell = h('th', { scope: 'col', className: isNumber ? 'number' : '' });
    cell.append(column.value && !this.#options.isLog ? button(column.title, sort, 'link') : column.title);
    return cell;
  }

  #sort() {
    const [value, sign] = [this.#order?.column.value, this.#order?.sign ?? 1];
    if (!value) return;
    this.#rows.sort((one, other) => {
      const [a, b] = [value(one) ?? -1, value(other) ?? -1];
      return sign * (typeof a === 'number' && typeof b === 'number' ? a - b : collator.compare(String(a), String(b)));
    });
  }

  /** @param {number} pages */
  #turn(pages) {
    this.#page = Math.max(0, this.#page + pages);
    this.#render();
  }

  #matching() {
    const wanted = this.#filter.value.trim().toLowerCase();
    if (!wanted) return this.#rows;
    return this.#rows.filter((row) => this.#options.columns.some((column) => {
      const value = column.value?.(row);
      return typeof value === 'string' && value.toLowerCase().includes(wanted);
    }));
  }

  #render() {
    const { key, isLog, empty } = this.#options;
    const rows = this.#matching();
    const size = isLog ? Math.max(rows.length, 1) : PAGE_ROWS;
    this.#page = Math.min(this.#page, Math.max(0, Math.ceil(rows.length / size) - 1));
    const [first, end] = [this.#page * size, Math.min(rows.length, (this.#page + 1) * size)];
    const before = this.#shown;
    this.#shown = new Map(rows.slice(first, end).map((row) => {
      const [state, known] = [isLog ? '' : JSON.stringify(row), before.get(key(row))];
      return [key(row), known?.state === state ? known : { state, element: this.#row(row) }];
    }));
    this.#replaceRows(before);
    const hasFilter = this.#rows.length > 0;
    fill(this.#empty, rows.length === 0 && (hasFilter ? emptyState('No matches', 'Nothing matches the filter.') : empty()));
    this.#footer.hidden = rows.length <= size;
    this.#range.textContent = `${count(first + 1)}–${count(end)} of ${count(rows.length)}`;
    [this.#previous.disabled, this.#next.disabled] = [first === 0, end === rows.length];
  }

  /** @param {Map<string, {element: HTMLTableRowElement}>} before */
  #replaceRows(before) {
    let [focusedKey, focusedAt] = ['', -1];
    for (const [key, { element }] of before) {
      if (element.contains(document.activeElement)) {
        focusedKey = key;
        focusedAt = [...element.querySelectorAll(FOCUSABLE)].findIndex((control) => control === document.activeElement);
      }
      if (this.#shown.get(key)?.element !== element) element.remove();
    }
    let place = this.#body.firstElementChild;
    for (const { element } of this.#shown.values()) {
      if (element === place) place = place.nextElementSibling;
      else this.#body.insertBefore(element, place);
    }
    const control = this.#shown.get(focusedKey)?.element.querySelectorAll(FOCUSABLE)[focusedAt];
    if (control instanceof HTMLElement) control.focus({ preventScroll: true });
  }

  /** @param {Row} row */
  #row(row) {
    const { columns, open } = this.#options;
    const cells = columns.map(({ cell, value, kind }) => h('td', kind ?? '', ...[(cell ?? value)?.(row)].flat()));
    return h('tr', open ? { className: 'opens', onclick: () => open(row) } : {}, ...cells);
  }

  /**
   * The arrow keys move between rows, and from the filter box into the first row.
   * @param {KeyboardEvent} event
   */
  #moveFocus(event) {
    const row = event.target instanceof Element ? event.target.closest('tr') : null;
    const below = row ? row.nextElementSibling : this.#body.firstElementChild;
    const target = { ArrowDown: below, ArrowUp: row?.previousElementSibling }[event.key]?.querySelector(FOCUSABLE);
    if (!(target instanceof HTMLElement)) return;
    event.preventDefault();
    target.focus();
  }
}
