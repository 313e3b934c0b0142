// The flight recorders of all nodes: the main causes of slow records, and the entries behind them.

/** @import { Failure } from '../operation_types.js' */
/** @import { Column } from '../table.js' */
/** @import { View } from '../types.js' */
import { path } from '../api.js';
import { fill, h } from '../dom.js';
import { bytes, clock, count, latency, timestamp } from '../format.js';
import { live } from '../live.js';
import { Table } from '../table.js';
import { card, emptyState, heading, input, link, progress, segments } from '../widgets.js';
import { problemList } from './problems.js';

/**
 * @typedef {object} Entry
 * @property {number} time_ms
 * @property {number} shard
 * @property {number} duration_us
 * @property {string} [explanation]
 * @property {string} [topic]
 * @property {number} [partition]
 * @property {number} [partitions]
 * @property {number} [previous_leader]
 * @property {?number} [offset]
 * @property {number} [unread_us]
 * @property {string} [work]
 * @property {?number} [bytes]
 */
/** @typedef {Entry & {node: number}} Row */
/** @typedef {'records' | 'elections' | 'throttles' | 'pauses' | 'drive_waits' | 'background'} List */
/** @typedef {{causes: {label: string, us: number, percent: number}[], advice: ?string, blind_spots: string}} Summary */
/** @typedef {{summary: Summary, nodes: (Record<List, Entry[]> & {node: number})[], failures: Failure[]}} Report */
/** @typedef {[list: List, title: string, subject: Column<Row>, ...details: Column<Row>[]]} Layout */

const REFRESH_MS = 5000;
/** The summary is made of as many entries. */
const ROWS_MAX = 10;

/** @param {Row} row */
const partition = (row) => `${row.topic}-${row.partition}`;

/** @param {Row} row */
const partitions = ({ partitions: all = 1, ...row }) => (all > 1 ? `${partition(row)} and ${count(all - 1)} more` : partition(row));

/** @type {Record<'record' | 'partitions' | 'previous' | 'work' | 'causes' | 'bytes', Column<Row>>} */
const COLUMNS = {
  record: { title: 'Record', value: (row) => `${partition(row)}, ${row.offset === null ? 'failed' : `offset ${row.offset}`}`, kind: 'wrap' },
  partitions: { title: 'Partition', value: partitions, kind: 'wrap' },
  previous: { title: 'Previous leader', value: (row) => `Node ${row.previous_leader}` },
  work: { title: 'Activity', value: (row) => row.work ?? '', kind: 'words' },
  causes: { title: 'Causes', value: (row) => row.explanation ?? '–', kind: 'words' },
  bytes: { title: 'Size', value: (row) => row.bytes ?? null, cell: (row) => bytes(row.bytes ?? null), kind: 'number' },
};

/** @type {Layout[]} What clients have waited for. Only the last list is shown while it is empty. */
const DELAYS = [
  ['elections', 'Leader elections', COLUMNS.partitions, COLUMNS.previous],
  ['throttles', 'Throttled producers', COLUMNS.partitions],
  ['records', 'Slowest records', COLUMNS.record, COLUMNS.causes],
];

/** @type {Record<string, Layout>} What else took long on the nodes, by the label of its button. */
const EVENTS = {
  Pauses: ['pauses', 'Longest pauses of a shard', COLUMNS.work, COLUMNS.causes],
  Drives: ['drive_waits', 'Longest waits for a drive', COLUMNS.work, COLUMNS.bytes],
  Background: ['background', 'Longest background work', COLUMNS.work, COLUMNS.bytes],
};

/** @param {Layout} layout */
function entryTable([list, title, subject, ...details]) {
  /** @type {Table<Row>} */
  const table = new Table({
    title,
    key: (row) => [row.node, row.shard, row.time_ms, row.duration_us, row.offset, row.topic ?? row.work].join(':'),
    empty: () => emptyState('None recorded', 'Nodes remember what recently took a millisecond or more.'),
    columns: [
      subject,
      { title: 'Time', value: (row) => row.time_ms, cell: (row) => timestamp(row.time_ms) },
      { title: 'Where', value: (row) => `Node ${row.node}, shard ${row.shard}` },
      { title: 'Took', value: (row) => row.duration_us, cell: (row) => `${row.unread_us ? 'up to ' : ''}${latency(row.duration_us)}`, kind: 'number' },
      ...details,
    ],
  });
  /**
   * Returns whether the list has entries.
   * @param {Report['nodes']} nodes
   */
  const set = (nodes) => {
    const rows = nodes.flatMap((it) => it[list].map((entry) => ({ ...entry, node: it.node })));
    table.set(rows.sort((a, b) => b.duration_us - a.duration_us).slice(0, ROWS_MAX));
    return rows.length > 0;
  };
  return { list, element: table.element, set };
}

/** @param {Summary} summary */
function answer({ causes, advice, blind_spots: blindSpots }) {
  const shares = causes.flatMap(({ label, us, percent }) => [
    h('b', {}, `${percent}%`),
    Object.assign(progress(percent, 100), { ariaLabel: `Share of ${label}` }),
    h('span', {}, `${label}, `, h('span', 'muted', latency(us))),
  ]);
  // The advice quotes commands in backticks.
  const words = (advice ?? 'No record took a millisecond or more.').split('`').map((part, at) => (at % 2 ? h('code', {}, part) : part));
  return [h('div', { className: 'shares', hidden: shares.length === 0 }, ...shares), h('p', {}, ...words), h('p', 'muted small', blindSpots)];
}

/** @param {string} topic */
const queryFor = (topic) => (topic ? path`?topic=${topic}` : '');

/**
 * A box that opens `route` for the topic that is entered.
 * @param {string} route
 * @param {string} topic
 */
function topicFilter(route, topic) {
  const box = input({ type: 'search', className: 'filter', value: topic, placeholder: 'Filter by topic', ariaLabel: 'Filter by topic' });
  box.onchange = () => (location.hash = `#/${route}${queryFor(box.value.trim())}`);
  return box;
}

/** @param {View} view */
export function latencyPage(view) {
  const [, time] = view.path;
  const route = time ? path`latency/${time}` : 'latency';
  const topic = new URLSearchParams(location.hash.split('?')[1]).get('topic') ?? '';
  const actions = [time && link(`overview/latency${queryFor(topic)}`, 'All recent times'), topicFilter(`overview/${route}`, topic)];
  view.root.append(heading(time ? `Latency around ${clock(Number(time))}` : 'Latency', { parent: link('overview', 'Overview'), actions }));

  const problems = problemList();
  const summary = h('div');
  const delays = DELAYS.map(entryTable);
  const events = Object.entries(EVENTS).map(([label, layout]) => ({ label, ...entryTable(layout) }));
  const choice = segments(Object.keys(EVENTS), (chosen) => events.forEach(({ label, element }) => (element.hidden = label !== chosen)));
  const content = [
    problems.element,
    card('Main causes of the slowest records', [], summary),
    ...delays.map(({ element }) => element),
    h('div', 'row', h('h2', {}, 'What else took long, for any topic'), h('div', 'row push', choice)),
    ...events.map(({ element }) => element),
  ];

  live(view, `${route}${queryFor(topic)}`, REFRESH_MS, content, (/** @type {Report} */ report) => {
    problems.set([], report.failures);
    fill(summary, ...answer(report.summary));
    for (const { list, element, set } of delays) {
      const hasEntries = set(report.nodes);
      element.hidden = !hasEntries && list !== 'records';
    }
    events.forEach(({ set }) => set(report.nodes));
  });
}
