// How far the bucket is behind, by node and by topic, and what it can restore.

/** @import { BackupLag, Backups, DeletedTopic, NodeBackup, RestorePoint, RestorePoints, TopicBackup } from '../operation_types.js' */
/** @import { View } from '../types.js' */
import { path } from '../api.js';
import { fill, h } from '../dom.js';
import { age, clock, count, sum, timestamp } from '../format.js';
import { live } from '../live.js';
import { Table, numbers } from '../table.js';
import { badge, button, card, emptyState, figures, heading, link } from '../widgets.js';
import { problemList } from './problems.js';

const MODES = { backup: 'Backup', tiered: 'Tiered storage', none: 'None' };
const NO_BACKUP = 'No topic is backed up. Set millrace.remote.url on every node, and millrace.backup.interval.ms on a topic or on the cluster.';
/** Each request makes a node list the bucket. */
const POINTS_REFRESH_MS = 3_600_000;

/** @param {BackupLag} lag */
function lagBadge({ lackingOffsets, behind }) {
  if (lackingOffsets === null) return badge('Unknown', 'warn');
  if (behind) return badge('Behind', 'warn');
  return lackingOffsets > 0 ? badge('On schedule', 'good') : badge('Up to date', 'good');
}

/** @param {BackupLag} lag */
const oldest = ({ ageMs }) => ageMs || null;

/** @param {TopicBackup} topic Unknown ones come first, and those without a backup last. */
const urgency = ({ mode, lackingOffsets, ageMs }) => (mode === 'none' ? -1 : lackingOffsets === null ? Number.MAX_SAFE_INTEGER : (ageMs ?? 0));

/** @param {RestorePoint} point */
function pointBadge({ complete, pendingTopics, lostTopics }) {
  if (complete) return badge('Complete', 'good');
  return lostTopics.length === 0 && pendingTopics.length > 0 ? badge('Uploading', 'info') : badge('Incomplete', 'bad');
}

/** @param {RestorePoint} point */
function lacking({ pendingTopics, lostTopics, unnamedTopics }) {
  const more = unnamedTopics > 0 ? [`${count(unnamedTopics)} more`] : [];
  return [...lostTopics.map((name) => `${name} (lost)`), ...pendingTopics, ...more].join(', ') || '–';
}

/**
 * The point to which a restore can return with all records.
 * @param {RestorePoint[]} points The newest first.
 */
function newestCompletePoint(points) {
  const at = points.findIndex((point) => point.complete);
  const point = points[at];
  if (!point) return [h('p', 'lead toned warn', 'None'), h('p', 'muted', 'Make one with millrace backup now.')];

  const now = Date.now();
  const newer = at > 0 ? ` ${count(at)} newer ${at === 1 ? 'point is' : 'points are'} not complete.` : '';
  const note = `It was ${age(Math.max(0, now - point.time))} old when the store was read, at ${clock(now)}.${newer}`;
  return [h('p', 'lead', timestamp(point.time)), h('p', 'muted', note)];
}

/**
 * Appends the tables of `millrace backup list`, and puts the newest complete point into `lead`.
 * @param {View} view
 * @param {HTMLElement} lead
 */
function showRestorePoints(view, lead) {
  /** @type {Table<RestorePoint>} */
  const points = new Table({
    title: 'Restore points',
    key: (point) => String(point.time),
    empty: () => emptyState('No restore points', 'Make one with millrace backup now.'),
    columns: [
      { title: 'Time', value: (point) => point.time, cell: (point) => timestamp(point.time), kind: 'mono' },
      { title: 'Made by', value: (point) => (point.requested ? 'backup now' : 'The cluster') },
      { title: 'Records', cell: pointBadge },
      { title: 'Lacks', value: lacking, kind: 'wrap' },
    ],
  });
  /** @type {Table<DeletedTopic>} */
  const deleted = new Table({
    title: 'Deleted topics',
    key: (topic) => `${topic.name} ${topic.time}`,
    empty: () => emptyState('No deleted topics', 'The bucket has none.'),
    columns: [
      { title: 'Topic', value: (topic) => topic.name, kind: 'name' },
      { title: 'Deleted', value: (topic) => topic.time, cell: (topic) => timestamp(topic.time), kind: 'mono' },
      { title: 'Kept until', value: (topic) => topic.keptUntil, cell: (topic) => timestamp(topic.keptUntil ?? -1), kind: 'mono' },
      { title: 'Loss', value: (topic) => topic.loss ?? '–', kind: 'wrap' },
    ],
  });
  const refresh = live(view, 'backups/points', POINTS_REFRESH_MS, [deleted.element, points.element], (/** @type {RestorePoints} */ found) => {
    const again = button('Refresh', () => refresh(), 'compact');
    fill(lead, card('Newest complete restore point', [again], ...newestCompletePoint(found.points)));
    lead.hidden = false;
    points.set(found.points);
    deleted.element.hidden = found.deleted.length === 0;
    deleted.set(found.deleted);
  });
}

/** @param {View} view */
export function backupsPage(view) {
  const [problems, summary] = [problemList(), figures()];
  /** @type {Table<NodeBackup>} */
  const nodes = new Table({
    title: 'By node',
    key: (node) => String(node.id),
    empty: () => emptyState('No nodes', 'No node has reported its uploads.'),
    columns: [
      { title: 'Node', value: (node) => node.id },
      { title: 'Status', cell: (node) => (node.partitions > 0 ? lagBadge(node) : badge('Uploads nothing')) },
      numbers('Partitions', (node) => node.partitions),
      numbers('Offsets not uploaded', (node) => node.lackingOffsets),
      numbers('Oldest not uploaded', oldest, age),
    ],
  });
  /** @type {Table<TopicBackup>} */
  const topics = new Table({
    title: 'By topic',
    filter: 'Filter topics',
    key: (topic) => topic.name,
    empty: () => emptyState('No topics', 'There is nothing to back up yet.'),
    columns: [
      { title: 'Topic', value: (topic) => topic.name, cell: ({ name }) => link(path`topics/${name}/configs`, name), kind: 'name' },
      { title: 'Status', value: urgency, cell: (topic) => (topic.mode === 'none' ? badge('Not backed up') : lagBadge(topic)) },
      { title: 'Mode', value: ({ mode }) => (mode ? MODES[mode] : '–') },
      numbers('Offsets not uploaded', (topic) => topic.lackingOffsets),
      numbers('Oldest not uploaded', oldest, age),
    ],
  });
  const lead = h('div', { hidden: true });
  const root = h('div', 'stack');
  view.root.append(heading('Backups'));
  live(view, 'backups', 5000, [lead, problems.element, summary.element, nodes.element, topics.element, root], (/** @type {Backups} */ state) => {
    // A topic whose leaders have not reported may have a backup.
    const covered = state.topics.filter(({ mode }) => mode !== 'none');
    const isKnown = covered.every(({ lackingOffsets }) => lackingOffsets !== null);
    const isOff = covered.length === 0 && state.problems.length === 0;
    problems.set(isOff ? [[NO_BACKUP, 'info']] : state.problems.map(({ message }) => [message, 'bad']), state.failures);
    summary.set([
      ['Topics backed up', `${count(covered.filter(({ mode }) => mode !== null).length)} of ${count(state.topics.length)}`],
      ['Offsets not uploaded', isKnown ? count(sum(covered.map((topic) => topic.lackingOffsets))) : 'Unknown', isKnown ? '' : 'warn'],
      ['Oldest not uploaded', isKnown ? age(covered.reduce((most, { ageMs }) => Math.max(most, ageMs ?? 0), 0) || null) : 'Unknown', isKnown ? '' : 'warn'],
    ]);
    nodes.element.hidden = isOff;
    if (state.hasStore && root.childElementCount === 0) showRestorePoints({ ...view, root }, lead);
    nodes.set(state.nodes);
    topics.set(state.topics.sort((a, b) => urgency(b) - urgency(a)));
  });
}
