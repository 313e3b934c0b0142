// Loads a part of a page and keeps it current.

/** @import { View } from './types.js' */
import { ApiError, get, messageOf } from './api.js';
import { fill, h } from './dom.js';
import { button, emptyState, notice } from './widgets.js';

/**
 * Waits for a time, and then until the tab is visible. Ends early if `signal` is aborted.
 * @param {number} ms
 * @param {AbortSignal} signal
 */
export async function pause(ms, signal) {
  do {
    await new Promise((resolve) => setTimeout(resolve, ms));
  } while (document.hidden && !signal.aborted);
}

/**
 * The state of a page whose data cannot be loaded.
 * @param {unknown} error
 * @param {() => unknown} retry
 */
export function errorState(error, retry) {
  const { status = 0, code = null } = error instanceof ApiError ? error : {};
  if (code === 'SECURITY_DISABLED') {
    const text = 'Every client may do everything. Set authorizer.class.name on all nodes to use ACLs.';
    return h('div', 'card', emptyState('Authorization is off', text, { symbol: 'access' }));
  }
  const title = { 403: 'Not authorized', 404: 'Not found' }[status] ?? 'Cannot load this page';
  const action = button('Try again', retry);
  return h('div', { className: 'card', role: 'alert' }, emptyState(title, messageOf(error), { tone: 'bad', symbol: 'alert', action }));
}

/**
 * Appends `content` to the page, and shows it once `route` has loaded. After a transient failure the
 * last data stays, below a warning. Returns a function that reloads at once.
 * @template Data
 * @param {View} view
 * @param {string} route
 * @param {number} intervalMs
 * @param {HTMLElement[]} content
 * @param {(data: Data) => void} update
 */
export function live({ root, signal }, route, intervalMs, content, update) {
  const status = h('div', {}, h('div', 'card empty muted', 'Loading…'));
  const body = h('div', { className: 'stack', hidden: true }, ...content);
  root.append(status, body);
  let [latest, isFinal] = [0, false];
  const refresh = async () => {
    const number = ++latest;
    try {
      /** @type {Data} */
      const data = await get(route, signal);
      if (number !== latest) return;
      [status.hidden, body.hidden, isFinal] = [true, false, false];
      update(data);
    } catch (error) {
      if (number !== latest || signal.aborted) return;
      // Repeating a denied request would only fill the audit log.
      isFinal = error instanceof ApiError && error.status >= 400 && error.status < 500;
      [status.hidden, body.hidden] = [false, body.hidden || isFinal];
      fill(status, body.hidden ? errorState(error, refresh) : notice(`${messageOf(error)} The data below may be outdated.`, 'warn'));
    }
  };
  void (async () => {
    while (!signal.aborted) {
      if (!isFinal) await refresh();
      await pause(intervalMs, signal);
    }
  })();
  return refresh;
}
