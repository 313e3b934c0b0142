// Modal dialogs and short confirmations.

/** @import { Child } from './dom.js' */
import { messageOf } from './api.js';
import { fill, h } from './dom.js';
import { button, notice } from './widgets.js';

const TOAST_MS = 4000;

export const toasts = h('div', 'toasts');

/** @param {string} text */
export function toast(text) {
  const element = toasts.appendChild(notice(text, 'good'));
  setTimeout(() => element.remove(), TOAST_MS);
}

/**
 * @typedef {object} DialogOptions
 * @property {string} title
 * @property {Child[]} body
 * @property {boolean} [wide]
 * @property {string} [submit] The label of the main button.
 * @property {boolean} [danger]
 * @property {() => Promise<string | void>} [action] Returns the confirmation, or nothing to keep the dialog open.
 * @property {() => unknown} [done] Called after the action has succeeded.
 */

/**
 * Opens a dialog. An error of its action is shown inside it, and the input stays.
 * @param {DialogOptions} options
 */
export function openDialog({ title, body, wide, submit, danger, action, done }) {
  const problem = h('div', { hidden: true });
  const main = h('button', { className: `primary ${danger ? 'danger' : ''}`, hidden: !action }, submit);
  const close = button(action ? 'Cancel' : 'Close', () => dialog.close());
  const form = h('form', 'stack', h('h2', {}, title), ...body, problem, h('div', 'row', h('div', 'push'), close, main));
  const dialog = h('dialog', { className: wide ? 'wide' : '', ariaLabel: title, onclose: () => dialog.remove() }, form);
  /** @param {() => Promise<unknown>} work */
  const attempt = async (work) => {
    if (form.ariaBusy) return;
    form.ariaBusy = 'true';
    problem.hidden = true;
    try {
      await work();
    } catch (error) {
      fill(problem, notice(messageOf(error), 'bad'));
      problem.hidden = false;
    }
    form.ariaBusy = null;
  };
  form.onsubmit = (event) => {
    event.preventDefault();
    void attempt(async () => {
      const confirmation = await action?.();
      if (!confirmation) return;
      dialog.close();
      toast(confirmation);
      done?.();
    });
  };
  document.body.append(dialog);
  dialog.showModal();
  return { form, main, attempt };
}

/**
 * Asks before something is removed or replaced.
 * @param {string} title
 * @param {string} consequence
 * @param {() => Promise<string>} action
 * @param {() => unknown} done
 */
export function confirmRemoval(title, consequence, action, done) {
  openDialog({ title, body: [h('p', {}, consequence)], submit: title.split(' ')[0], danger: true, action, done });
}
