// One topic: its figures, and tabs for records, partitions, consumers and configs.

/** @import { Config, Group, Partition, TopicDetails, View } from '../types.js' */
import { call, messageOf, path } from '../api.js';
import { openDialog } from '../dialog.js';
import { fill, h } from '../dom.js';
import { bytes, count, period } from '../format.js';
import { live } from '../live.js';
import { offeredTabs } from '../navigation.js';
import { Table, numbers } from '../table.js';
import { badge, changeButton, emptyState, field, figures, heading, input, link, notice, tabs } from '../widgets.js';
import { noEffectLabel } from './configs.js';
import { groupTable } from './groups.js';
import { produceRecord } from './produce.js';
import { reassignPartition } from './reassignments.js';
import { recordBrowser } from './records.js';
import { topicBadges } from './topics.js';

const TABS = { records: 'Records', partitions: 'Partitions', consumers: 'Consumers', configs: 'Configs' };
/** @type {Record<string, string>} The tabs that need more than Describe on the topic. */
const TAB_OPERATIONS = { records: 'Read', configs: 'DescribeConfigs' };

/** @param {View} view */
export function topicPage(view) {
  const [name = '', wantedTab] = view.path;
  const route = path`topics/${name}`;
  const [badges, summary, root] = [h('div', 'row'), figures(), h('div', 'stack')];
  let partitionCount = 0;
  /** @type {TopicDetails['afterDeletion']} */
  let afterDeletion = null;
  /** @type {((details: TopicDetails) => void) | undefined} */
  let updateTab;
  let reloadRecords = () => {};

  const tabBar = h('div');
  /** @param {TopicDetails} details */
  const openTab = ({ operations }) => {
    const offered = offeredTabs(TABS, (tab) => !TAB_OPERATIONS[tab] || operations.includes(TAB_OPERATIONS[tab]));
    const tab = wantedTab ?? Object.keys(offered)[0] ?? '';
    tabBar.replaceWith(tabs(route, offered, tab));
    if (tab === 'partitions') return partitionsTab({ ...view, root }, name, () => refresh());
    if (tab === 'consumers') consumersTab({ ...view, root }, route);
    else if (tab === 'configs') configsTab({ ...view, root }, route);
    else reloadRecords = recordBrowser({ ...view, root }, name, partitionCount);
    return () => {};
  };
  const produced = () => {
    reloadRecords();
    void refresh();
  };
  const actions = h('div', { className: 'row', hidden: true },
    changeButton(view, 'Delete topic', () => deleteTopic(name, afterDeletion), 'danger'),
    changeButton(view, 'Produce record', () => produceRecord(name, partitionCount, produced), 'primary'),
  );
  view.root.append(heading(name, { parent: link('topics', 'Topics'), badges, actions: [actions] }));
  const refresh = live(view, route, 3000, [summary.element, tabBar, root], (/** @type {TopicDetails} */ details) => {
    const { topic } = details;
    partitionCount = topic.partitions;
    afterDeletion = details.afterDeletion;
    actions.hidden = false;
    fill(badges, ...topicBadges(topic), topic.compacted && badge('Compacted'), details.stale && badge('May be outdated', 'bad'));
    summary.set([
      ['Records', count(topic.records)],
      ['Size', bytes(topic.bytes)],
      ['Partitions', count(topic.partitions)],
      ['Replication factor', count(topic.replication) + (topic.intendedReplication ? ` of ${topic.intendedReplication}` : ''), topic.intendedReplication ? 'warn' : ''],
    ]);
    updateTab ??= openTab(details);
    updateTab(details);
  });
}

/**
 * @param {View} view
 * @param {string} topic
 * @param {() => unknown} refresh
 */
function partitionsTab(view, topic, refresh) {
  let total = 0;
  /** @type {Table<Partition>} */
  const table = new Table({
    title: 'Partitions',
    tools: [changeButton(view, 'Add partitions', () => addPartitions(topic, total, refresh), 'push')],
    key: (row) => String(row.partition),
    empty: () => emptyState('No partitions', 'The topic is being created.'),
    columns: [
      { title: 'Partition', value: (row) => row.partition },
      { title: 'Leader', value: (row) => row.leader, cell: (row) => row.leader ?? badge('None', 'bad') },
      { title: 'Replicas', cell: (row) => row.replicas.map((node) => (row.inSync.includes(node) ? badge(`${node}`, 'good') : badge(`${node} out of sync`, 'warn'))) },
      numbers('Start offset', (row) => row.startOffset),
      numbers('End offset', (row) => row.endOffset),
      numbers('Size', (row) => row.bytes, bytes),
      { title: '', kind: 'actions', cell: (row) => changeButton(view, 'Reassign', () => reassignPartition(topic, row)) },
    ],
  });
  view.root.append(table.element);
  return (/** @type {TopicDetails} */ { partitions }) => {
    total = partitions.length;
    table.set(partitions);
  };
}

/**
 * @param {View} view
 * @param {string} route
 */
function consumersTab(view, route) {
  const table = groupTable('No group has committed offsets in this topic.');
  live(view, `${route}/groups`, 2000, [table.element], (/** @type {Group[]} */ groups) => table.set(groups));
}

/**
 * @param {View} view
 * @param {string} route
 */
function configsTab(view, route) {
  /**
   * @param {{name: string}} config
   * @param {?string} value Null restores the default.
   */
  const change = async ({ name }, value) => {
    await call('PATCH', `${route}/configs`, { [name]: value });
    return value === null ? `Reset ${name}.` : `Changed ${name}.`;
  };
  /** @param {Config} config */
  const edit = (config) => {
    const value = input({ value: config.value ?? '' });
    const body = [field('Value', value, config.doc ?? undefined)];
    openDialog({ title: `Edit ${config.name}`, body, submit: 'Save', action: () => change(config, value.value), done: refresh });
  };
  /** @param {Config} config */
  const reset = (config) => {
    const body = [h('p', {}, 'The topic then inherits the value of the cluster.')];
    openDialog({ title: `Reset ${config.name}`, body, submit: 'Reset', action: () => change(config, null), done: refresh });
  };
  // Some keys, such as those for schema validation, are listed only once they are set.
  const add = () => {
    const [name, value] = [input({ required: true, placeholder: 'confluent.value.schema.validation' }), input()];
    const body = [field('Name', name), field('Value', value)];
    openDialog({ title: 'Set a config', body, submit: 'Save', action: () => change({ name: name.value }, value.value), done: refresh });
  };
  const isOwn = (/** @type {Config} */ config) => config.source === 'topic';
  /** @type {Table<Config>} */
  const table = new Table({
    filter: 'Filter configs',
    tools: [changeButton(view, 'Set a config', add, 'push')],
    key: (config) => config.name,
    empty: () => emptyState('No configs', 'The topic has no configs.'),
    columns: [
      { title: 'Name', value: (config) => config.name, cell: (config) => [h('code', {}, config.name), h('p', 'muted small', config.doc)], kind: 'wrap' },
      { title: 'Value', value: (config) => config.value, kind: 'mono key' },
      { title: 'Source', value: (config) => config.source, cell: (config) => badge(config.source, isOwn(config) ? 'info' : '') },
      {
        title: '',
        kind: 'actions',
        cell: (config) => [
          isOwn(config) && changeButton(view, 'Reset', () => reset(config)),
          config.noEffect ? !isOwn(config) && noEffectLabel() : changeButton(view, 'Edit', () => edit(config)),
        ],
      },
    ],
  });
  const refresh = live(view, `${route}/configs`, 10_000, [table.element], (/** @type {Config[]} */ configs) => {
    table.set(configs.sort((a, b) => Number(isOwn(b)) - Number(isOwn(a)) || Number(a.noEffect) - Number(b.noEffect)));
  });
}

/**
 * @param {string} topic
 * @param {number} current
 * @param {() => unknown} done
 */
function addPartitions(topic, current, done) {
  const total = input({ type: 'number', required: true, min: String(current + 1), value: String(current + 1) });
  openDialog({
    title: `Add partitions to ${topic}`,
    submit: 'Add',
    body: [field('New number of partitions', total, 'Keys then map to other partitions. Partitions cannot be removed.')],
    action: async () => {
      await call('POST', path`topics/${topic}/partitions`, { count: total.valueAsNumber });
      return `Topic ${topic} has ${total.value} partitions.`;
    },
    done,
  });
}

/** @param {TopicDetails['afterDeletion']} kept */
function deletionOutcome(kept) {
  if (!kept) return 'No backup keeps this topic. All its records are deleted permanently.';
  const stays = `Its backup stays for ${period(kept.keptMs)}, and millrace restore can bring the topic back.`;
  return kept.uploadsFirst ? `Its remaining records are uploaded first, if the object store responds. ${stays}` : `${stays} Records that are not uploaded yet are lost.`;
}

/**
 * @param {string} topic
 * @param {TopicDetails['afterDeletion']} kept
 */
function deleteTopic(topic, kept) {
  /** @type {?string} */
  let note = null;
  const typed = input({ required: true });
  openDialog({
    title: `Delete topic ${topic}`,
    submit: 'Delete',
    danger: true,
    body: [h('p', {}, deletionOutcome(kept)), field('Type the name to confirm', typed)],
    action: async () => {
      if (typed.value !== topic) throw new Error('The name does not match.');
      ({ note } = await call('DELETE', path`topics/${topic}`));
      return `Deleted topic ${topic}.`;
    },
    done: () => {
      const leave = () => (location.hash = '#/topics');
      if (!note) return leave();
      // A loss must stay on the screen until it is read, and leaving the page closes its dialogs.
      const { form } = openDialog({ title: `Deleted topic ${topic}`, body: [notice(messageOf(note), 'warn')] });
      return form.parentElement?.addEventListener('close', leave);
    },
  });
}
