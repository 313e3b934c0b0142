// The flight recorders of all nodes: the slowest records, and what they waited for.

/** @import { Failure } from '../operation_types.js' */
/** @import { Column } from '../table.js' */
/** @import { View } from '../types.js' */
import { path } from '../api.js';
import { bytes, clock, latency, timestamp } from '../format.js';
import { live } from '../live.js';
import { Table } from '../table.js';
import { emptyState, heading, link } from '../widgets.js';
import { problemList } from './problems.js';

/**
 * @typedef {object} Entry
 * @property {number} time_ms
 * @property {number} shard
 * @property {number} duration_us
 * @property {Record<string, number>} causes_us
 * @property {string} [topic]
 * @property {number} [partition]
 * @property {?number} [offset]
 * @property {number} [unread_us]
 * @property {?number} [follower]
 * @property {string} [activity]
 * @property {?number} [bytes]
 */
/** @typedef {Entry & {node: number}} Row */
/** @typedef {'records' | 'pauses' | 'drive_waits' | 'background'} List */
/** @typedef {{nodes: (Record<List, Entry[]> & {node: number})[], failures: Failure[]}} Report */

const REFRESH_MS = 5000;
const SHOWN_CAUSE_MIN = 0.02;

/** @param {Row} row */
const causes = (row) => Object.entries(row.causes_us)
  .filter(([, us]) => us >= row.duration_us * SHOWN_CAUSE_MIN)
  .sort(([, a], [, b]) => b - a)
  .map(([name, us]) => `${name === 'follower' ? `follower (node ${row.follower})` : name.replaceAll('_', ' ')} ${latency(us)}`)
  .join(', ');

/** @type {Record<'record' | 'activity' | 'causes' | 'bytes', Column<Row>>} */
const COLUMNS = {
  record: { title: 'Record', value: (row) => `${row.topic}-${row.partition}, ${row.offset === null ? 'failed' : `offset ${row.offset}`}`, kind: 'name' },
  activity: { title: 'Activity', value: (row) => row.activity ?? '', kind: 'name' },
  causes: { title: 'Causes', value: causes },
  bytes: { title: 'Size', value: (row) => row.bytes ?? null, cell: (row) => bytes(row.bytes ?? null), kind: 'number' },
};

/** @type {[List, string, Column<Row>, Column<Row>][]} */
const LISTS = [
  ['records', 'Slowest records', COLUMNS.record, COLUMNS.causes],
  ['pauses', 'Longest pauses of a shard', COLUMNS.activity, COLUMNS.causes],
  ['drive_waits', 'Longest waits for a drive', COLUMNS.activity, COLUMNS.bytes],
  ['background', 'Longest background work', COLUMNS.activity, COLUMNS.bytes],
];

/** @param {View} view */
export function latencyPage(view) {
  const [[, time], problems] = [view.path, problemList()];
  const tables = LISTS.map(([list, title, subject, detail]) => {
    /** @type {Table<Row>} */
    const table = new Table({
      title,
      key: (row) => `${row.node}:${row.shard}:${row.duration_us}:${row.offset}:${row.topic ?? row.activity}`,
      empty: () => emptyState('None recorded', 'Nodes remember what recently took a millisecond or more.'),
      columns: [
        subject,
        { title: 'Time', value: (row) => row.time_ms, cell: (row) => timestamp(row.time_ms) },
        { title: 'Where', value: (row) => `Node ${row.node}, shard ${row.shard}` },
        { title: 'Took', value: (row) => row.duration_us, cell: (row) => `${row.unread_us ? 'up to ' : ''}${latency(row.duration_us)}`, kind: 'number' },
        detail,
      ],
    });
    return { list, table };
  });
  const actions = time ? [link('overview/latency', 'All recent times')] : [];
  view.root.append(heading(time ? `Latency around ${clock(Number(time))}` : 'Latency', { parent: link('overview', 'Overview'), actions }));
  live(view, time ? path`latency/${time}` : 'latency', REFRESH_MS, [problems.element, ...tables.map(({ table }) => table.element)], (/** @type {Report} */ { nodes, failures }) => {
    problems.set([], failures);
    for (const { list, table } of tables) {
      table.set(nodes.flatMap((it) => it[list].map((entry) => ({ ...entry, node: it.node }))).sort((a, b) => b.duration_us - a.duration_us));
    }
  });
}
