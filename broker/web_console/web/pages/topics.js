// The list of topics, and creating one.

/** @import { Topic, View } from '../types.js' */
import { call, path } from '../api.js';
import { openDialog } from '../dialog.js';
import { h } from '../dom.js';
import { bytes, period, plural, sum } from '../format.js';
import { live } from '../live.js';
import { Table, numbers } from '../table.js';
import { badge, changeButton, checkbox, emptyState, field, heading, input, link } from '../widgets.js';

/** @param {Topic} topic */
export function topicBadges(topic) {
  return [
    topic.leaderless > 0 && badge(`${topic.leaderless} without a leader`, 'bad'),
    topic.underReplicated > 0 && badge(`${topic.underReplicated} under-replicated`, 'warn'),
    topic.internal && badge('Internal'),
    topic.readOnly && badge('Read-only', 'warn'),
  ];
}

/** @param {Topic} topic */
function cleanupPolicy({ compacted, cleanup }) {
  return [compacted && 'compact', cleanup?.deletes && 'delete'].filter(Boolean).join(', ') || '–';
}

/** @param {Topic} topic */
function retention({ cleanup }) {
  if (!cleanup) return '–';
  const { deletes, retentionMs: ms, retentionBytes: size } = cleanup;
  const limits = deletes ? [ms !== null && period(ms), size !== null && `${bytes(size)} per partition`] : [];
  return limits.filter(Boolean).join(', ') || 'No limit';
}

/** @param {Topic} topic */
const retentionOrder = ({ cleanup }) => cleanup && ((cleanup.deletes ? cleanup.retentionMs : null) ?? Number.MAX_VALUE);

/** @param {View} view */
export function topicsPage(view) {
  const [internal, totals] = [checkbox('Show internal topics'), h('span', 'muted small push')];
  /** @type {Table<Topic>} */
  const table = new Table({
    filter: 'Filter topics',
    tools: [internal.element, totals],
    key: (topic) => topic.name,
    empty: () => emptyState('No topics', 'Create a topic to store records.'),
    columns: [
      { title: 'Name', value: (topic) => topic.name, cell: ({ name }) => link(path`topics/${name}`, name), kind: 'name' },
      { title: '', cell: topicBadges },
      { title: 'Cleanup', value: cleanupPolicy },
      { title: 'Retention', value: retentionOrder, cell: retention },
      numbers('Partitions', (topic) => topic.partitions),
      numbers('Replicas', (topic) => topic.replication),
      numbers('Records', (topic) => topic.records),
      numbers('Size', (topic) => topic.bytes, bytes),
    ],
  });
  /** @type {Topic[]} */
  let all = [];
  const show = () => {
    const topics = all.filter((topic) => internal.box.checked || !topic.internal);
    table.set(topics);
    totals.textContent = `${plural(topics.length, 'topic')} · ${bytes(sum(topics.map((topic) => topic.bytes)) ?? 0)}`;
  };
  internal.box.onchange = show;
  view.root.append(heading('Topics', { actions: [changeButton(view, 'Create topic', createTopic, 'primary')] }));
  live(view, 'topics', 5000, [table.element], (/** @type {Topic[]} */ topics) => {
    all = topics;
    show();
  });
}

/**
 * Parses lines of `name=value`.
 * @param {string} text
 * @returns {[string, string][]}
 */
export function parsePairs(text) {
  return text.split('\n').filter((line) => line.trim()).map((line) => {
    const at = line.indexOf('=');
    if (at < 1) throw new Error(`Write “${line}” as name=value.`);
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
  });
}

function createTopic() {
  const name = input({ required: true, maxLength: 249 });
  const partitions = input({ type: 'number', min: '1', placeholder: 'Cluster default' });
  const replication = input({ type: 'number', min: '1', placeholder: 'Cluster default' });
  const configs = h('textarea', { rows: 3, spellcheck: false, placeholder: 'retention.ms=7d' });
  openDialog({
    title: 'Create a topic',
    submit: 'Create',
    body: [
      field('Name', name),
      h('div', 'fields', field('Partitions', partitions), field('Replication factor', replication)),
      field('Configs', configs, 'One name=value per line.'),
    ],
    action: async () => {
      await call('POST', 'topics', {
        name: name.value,
        partitions: partitions.value ? partitions.valueAsNumber : null,
        replication: replication.value ? replication.valueAsNumber : null,
        configs: Object.fromEntries(parsePairs(configs.value)),
      });
      return `Created topic ${name.value}.`;
    },
    done: () => (location.hash = path`#/topics/${name.value}`),
  });
}
