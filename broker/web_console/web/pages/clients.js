// The client connections of all nodes: who they are, what they do, and what fails.

/** @import { Clients, Connection } from '../operation_types.js' */
/** @import { View } from '../types.js' */
import { path } from '../api.js';
import { fill, h } from '../dom.js';
import { age, byteRate, count, perSecond } from '../format.js';
import { live } from '../live.js';
import { Table, numbers } from '../table.js';
import { badge, emptyState, figures, heading, link } from '../widgets.js';
import { problemList } from './problems.js';

const REFRESH_MS = 5000;
/** These tell a client that a leader or a coordinator has moved, and the client follows by itself. */
const REDIRECTS = new Set(['NOT_LEADER_OR_FOLLOWER', 'FENCED_LEADER_EPOCH', 'UNKNOWN_LEADER_EPOCH', 'NOT_COORDINATOR', 'NOT_CONTROLLER']);

/** @param {Connection} row */
const software = ({ softwareName, softwareVersion }) => (softwareName ? `${softwareName} ${softwareVersion}` : '');

/**
 * @param {string} text
 * @param {string} detail
 */
const twoLines = (text, detail) => h('div', {}, text || '–', h('p', 'muted small', detail));

/** @param {Connection} row */
const throttling = ({ throttledMs, throttleRemainingMs }) => [throttleRemainingMs > 0 && badge('Now', 'warn'), throttledMs > 0 ? ` ${age(throttledMs)}` : ' –'];

/** @param {Connection} row */
const recentErrors = ({ errors }) => errors.map((it) => {
  const words = it.error.split(/(?<=_)/).flatMap((word) => [word, h('wbr')]);
  const detail = h('p', 'muted', `${count(it.count)} × ${it.api}, ${age(it.ageMs)} ago`);
  return h('div', REDIRECTS.has(it.error) ? 'muted' : '', ...words, detail);
});

/** @param {View} view */
export function clientsPage(view) {
  const [cursor] = view.path;
  const [problems, summary, pages] = [problemList(), figures(), h('div', 'row push')];
  /** @type {Table<Connection>} */
  const table = new Table({
    filter: 'Filter clients',
    tools: [pages],
    key: (row) => `${row.node}:${row.id}`,
    empty: () => emptyState('No clients', 'No Kafka client is connected.'),
    columns: [
      { title: 'Client', value: (row) => `${row.clientId} ${software(row)}`, cell: (row) => twoLines(row.clientId, software(row)), kind: 'wrap' },
      { title: 'User', value: (row) => `${row.user} ${row.address}`, cell: (row) => twoLines(row.user, row.address), kind: 'wrap' },
      { title: 'Node', value: (row) => `Node ${row.node}`, cell: (row) => twoLines(`Node ${row.node}`, `for ${age(row.ageMs)}`) },
      numbers('Requests', (row) => row.requestsPerSecond, (rate) => perSecond(rate ?? 0)),
      numbers('In', (row) => row.bytesInPerSecond, (rate) => byteRate(rate ?? 0)),
      numbers('Out', (row) => row.bytesOutPerSecond, (rate) => byteRate(rate ?? 0)),
      { title: 'Throttled', value: (row) => row.throttledMs, cell: throttling, kind: 'number' },
      { title: 'Recent errors', value: (row) => row.errors.map((it) => it.error).join(' '), cell: recentErrors, kind: 'small words' },
    ],
  });
  view.root.append(heading('Clients'));
  live(view, cursor ? path`clients/${cursor}` : 'clients', REFRESH_MS, [problems.element, summary.element, table.element], (/** @type {Clients} */ { clients, next, failures }) => {
    const isPart = Boolean(cursor || next);
    const total = (/** @type {number} */ number) => `${count(number)}${isPart || failures.length > 0 ? '+' : ''}`;
    const throttled = clients.filter((row) => row.throttleRemainingMs > 0).length;
    problems.set(isPart ? [[`The filter and the order cover only these ${count(clients.length)} connections.`, 'warn']] : [], failures);
    summary.set([
      ['Connections', total(clients.length)],
      ['Users', total(new Set(clients.map((row) => row.user)).size)],
      ['Throttled now', total(throttled), throttled > 0 ? 'warn' : ''],
      ['With errors', total(clients.filter((row) => row.errors.some((it) => !REDIRECTS.has(it.error))).length)],
    ]);
    fill(pages, cursor && link('clients', 'First connections'), next && link(path`clients/${next}`, 'Further connections'));
    table.set(clients);
  });
}
