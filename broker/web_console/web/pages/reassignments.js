// Reassignments with their progress; draining a node and balancing the cluster.

/** @import { NodeReplicas, Partition, PlannedStep, Reassignment, Reassignments, View } from '../types.js' */
import { call, path } from '../api.js';
import { openDialog } from '../dialog.js';
import { fill, h } from '../dom.js';
import { bytes, count, plural } from '../format.js';
import { live } from '../live.js';
import { Table, numbers } from '../table.js';
import { badge, changeButton, emptyState, field, heading, input, link, progress } from '../widgets.js';

/** @param {number[]} nodes */
const list = (nodes) => nodes.join(', ') || '–';

/** @param {View} view */
export function reassignmentsPage(view) {
  /** @type {Reassignment[]} */
  let ongoing = [];
  /** @param {Reassignment[]} partitions */
  const cancel = (partitions) => openDialog({
    title: `Cancel ${plural(partitions.length, 'reassignment')}`,
    body: [h('p', {}, 'The partitions keep their current replicas, and what has been copied is deleted.')],
    submit: 'Stop copying',
    danger: true,
    action: () => call('DELETE', 'reassignments', partitions).then(() => `Cancelled ${plural(partitions.length, 'reassignment')}.`),
    done: refresh,
  });
  const [overall, cancelAll] = [h('div', { className: 'row push small muted', role: 'status' }), changeButton(view, 'Cancel all', () => cancel(ongoing), 'danger')];
  /** @type {Table<Reassignment>} */
  const partitions = new Table({
    title: 'In progress',
    tools: [overall, cancelAll],
    key: (row) => `${row.topic}/${row.partition}`,
    empty: () => emptyState('No reassignments', 'Drain a node, balance the cluster, or reassign a partition on its topic’s page.'),
    columns: [
      { title: 'Topic', value: (row) => row.topic, cell: ({ topic }) => link(path`topics/${topic}/partitions`, topic), kind: 'name' },
      numbers('Partition', (row) => row.partition),
      { title: 'Replicas', cell: (row) => list(row.replicas) },
      { title: 'Adding', cell: (row) => list(row.adding) },
      { title: 'Removing', cell: (row) => list(row.removing) },
      { title: 'Copied', cell: (row) => h('div', 'row', progress(row.copiedBytes, row.bytes), h('span', 'muted small', `${bytes(row.copiedBytes)} of ${bytes(row.bytes)}`)) },
      { title: '', kind: 'actions', cell: (row) => changeButton(view, 'Cancel', () => cancel([row]), 'danger') },
    ],
  });
  /** @type {Table<NodeReplicas>} */
  const nodes = new Table({
    title: 'Replicas by node',
    key: (node) => String(node.id),
    empty: () => emptyState('No nodes', 'No broker has registered yet.'),
    columns: [
      { title: 'Node', value: (node) => node.id },
      {
        title: 'Status',
        cell: (node) => [
          node.online ? badge('Online', 'good') : badge('Down', 'bad'),
          node.replicas > 0 && node.removing === node.replicas && badge('Draining', 'warn'),
          node.replicas + node.adding === 0 && badge('No replicas'),
        ],
      },
      numbers('Replicas', (node) => node.replicas),
      numbers('Adding', (node) => node.adding),
      numbers('Removing', (node) => node.removing),
      { title: '', kind: 'actions', cell: ({ id }) => changeButton(view, 'Drain', () => startPlan(`Drain node ${id}`, { drain: id }, refresh)) },
    ],
  });
  const balance = changeButton(view, 'Balance cluster', () => startPlan('Balance the cluster', 'balance', refresh), 'primary');
  view.root.append(heading('Reassignments', { actions: [balance] }));
  const refresh = live(view, 'reassignments', 1000, [nodes.element, partitions.element], (/** @type {Reassignments} */ state) => {
    ongoing = state.partitions;
    const done = state.total - ongoing.length;
    cancelAll.hidden = ongoing.length === 0;
    fill(overall, ...(ongoing.length > 0 ? [progress(done, state.total), `${count(done)} of ${plural(state.total, 'partition')} moved`] : []));
    partitions.set(ongoing);
    nodes.set(state.nodes);
  });
}

/**
 * Shows a plan, and starts it when the user agrees.
 * @param {string} title
 * @param {'balance' | {drain: number}} goal
 * @param {() => unknown} done
 */
function startPlan(title, goal, done) {
  /** @type {PlannedStep[]} */
  let steps = [];
  /** @type {Table<PlannedStep>} */
  const table = new Table({
    key: (step) => `${step.topic}/${step.partition}`,
    empty: () => emptyState('Nothing to move', goal === 'balance' ? 'The replicas are balanced.' : 'The node has no replicas.'),
    columns: [
      { title: 'Topic', value: (step) => step.topic, kind: 'name' },
      numbers('Partition', (step) => step.partition),
      { title: 'Current replicas', cell: (step) => list(step.current) },
      { title: 'New replicas', cell: (step) => h('b', {}, list(step.replicas)) },
    ],
  });
  table.element.hidden = true;
  const action = () => call('POST', 'reassignments', steps).then(() => `Started ${plural(steps.length, 'reassignment')}.`);
  const { main, attempt } = openDialog({ title, wide: true, body: [table.element], submit: 'Start', action, done });
  main.disabled = true;
  void attempt(async () => {
    steps = await call('POST', 'reassignments/plan', { goal });
    table.set(steps);
    [table.element.hidden, main.disabled] = [false, steps.length === 0];
    if (steps.length > 0) main.textContent = `Move ${plural(steps.length, 'partition')}`;
  });
}

/**
 * @param {string} topic
 * @param {Partition} row
 */
export function reassignPartition(topic, { partition, replicas }) {
  const nodes = input({ required: true, value: list(replicas), pattern: '\\s*\\d+(\\s*,\\s*\\d+)*\\s*' });
  openDialog({
    title: `Reassign partition ${partition} of ${topic}`,
    submit: 'Reassign',
    body: [field('Replicas', nodes, 'Node ids, separated by commas. The first is the preferred leader.')],
    action: async () => {
      await call('POST', 'reassignments', [{ topic, partition, replicas: nodes.value.split(',').map(Number) }]);
      return 'Started the reassignment.';
    },
    done: () => (location.hash = '#/reassignments'),
  });
}
