// The overview: health, charts, load by shard, and nodes.

/** @import { ClusterNode, Overview, Shard, View } from '../types.js' */
/** @import { Tone } from '../widgets.js' */
import { chart } from '../chart.js';
import { fill, h } from '../dom.js';
import { byteRate, bytes, count, latency, percent, perSecond, plural } from '../format.js';
import { live } from '../live.js';
import { Table, numbers } from '../table.js';
import { badge, card, emptyState, figures, heading, notice, segments } from '../widgets.js';

/** @type {Record<string, {value: (shard: Shard) => number, format: (value: number) => string, scaleMin: number}>} */
const MEASURES = {
  Busy: { value: (shard) => shard.busy, format: percent, scaleMin: 1 },
  Throughput: { value: (shard) => shard.bytesIn + shard.bytesOut, format: byteRate, scaleMin: 1 },
  Requests: { value: (shard) => shard.requests, format: perSecond, scaleMin: 1 },
  Partitions: { value: (shard) => shard.partitions, format: count, scaleMin: 1 },
};

/** @param {View} view */
export function overviewPage(view) {
  const [status, problems, summary, heat] = [h('span'), h('div', 'stack'), figures(), heatMap()];
  const charts = [
    chart('Throughput', [{ label: 'In', value: (point) => point.bytesIn }, { label: 'Out', value: (point) => point.bytesOut }], byteRate, 1000),
    chart('Produce latency', [{ label: 'p50', value: (point) => point.produceP50Us }, { label: 'p99', value: (point) => point.produceP99Us }], latency, 1000),
    chart('Requests', [{ label: 'All APIs', value: (point) => point.requests }], perSecond, 10),
  ];
  const nodes = nodeTable();
  view.root.append(heading('Overview', { badges: status }));
  const content = [problems, summary.element, h('div', 'columns', ...charts.map(({ element }) => element)), heat.element, nodes.element];
  live(view, 'overview', 2000, content, (/** @type {Overview} */ cluster) => {
    const found = findProblems(cluster);
    const [worst] = found;
    fill(status, worst ? badge(worst[1] === 'bad' ? 'Unhealthy' : 'Degraded', worst[1]) : badge('Healthy', 'good'));
    const masks = (cluster.unmatchedMasks ?? []).map((mask) => notice(`The mask ${mask} matches no topic. Check millrace.console.masked.fields.`, 'warn'));
    const warnings = cluster.warnings.map(({ message }) => notice(sentence(message), 'warn'));
    fill(problems, ...found.map(([text, tone]) => notice(text, tone)), ...warnings, ...masks);
    problems.hidden = problems.childElementCount === 0;
    const online = cluster.nodes.filter((node) => node.online).length;
    summary.set([
      ['Nodes online', `${online} of ${cluster.nodes.length}`, online < cluster.nodes.length ? 'warn' : ''],
      ['Topics', count(cluster.topics)],
      ['Partitions', count(cluster.partitions)],
      ['Under-replicated', count(cluster.underReplicated), cluster.underReplicated ? 'warn' : ''],
      ['Without a leader', count(cluster.leaderless), cluster.leaderless ? 'bad' : ''],
      ['Reassignments', count(cluster.reassignments)],
    ]);
    charts.forEach(({ set }) => set(cluster.history));
    heat.set(cluster.nodes);
    nodes.set(cluster.nodes.map((node) => ({ ...node, isController: node.id === cluster.controller })));
  });
}

/** @param {string} message */
function sentence(message) {
  return `${message.charAt(0).toUpperCase()}${message.slice(1)}.`;
}

/**
 * The worst problem comes first.
 * @param {Overview} cluster
 */
function findProblems({ controller, stale, staleNodes, problems, leaderless, underReplicated, nodes }) {
  /** @type {[text: string, tone: Tone][]} */
  const found = [];
  if (controller === null) found.push(['This node knows no metadata leader, so this page may be outdated. Open the console of another node, or start a majority of the voters.', 'bad']);
  else if (stale) found.push(['This node does not hear from all partition leaders, so this page may be outdated.', 'bad']);
  if (leaderless) found.push([`${plural(leaderless, 'partition')} without a leader cannot be read or written.`, 'bad']);
  for (const node of nodes) {
    if (node.diskFull) found.push([`The disk of node ${node.id} is full, and it rejects produce requests.`, 'bad']);
  }
  for (const node of nodes) {
    if (!node.online) found.push([`Node ${node.id} is offline.`, 'warn']);
    if (node.offlineReplicas) found.push([`Node ${node.id} has ${plural(node.offlineReplicas, 'offline replica')}.`, 'warn']);
  }
  if (!stale) for (const id of staleNodes) found.push([`Node ${id} is cut off from other nodes.`, 'warn']);
  for (const { message } of problems) found.push([sentence(message), 'warn']);
  if (underReplicated) found.push([`Replicas are out of sync in ${plural(underReplicated, 'partition')}.`, 'warn']);
  return found;
}

/** One cell per shard. Busy time is shaded on an absolute scale, the rest relative to the largest value. */
function heatMap() {
  const grid = h('div', 'heat');
  /** @type {ClusterNode[]} */
  let nodes = [];
  let measure = MEASURES.Busy;
  const draw = () => {
    if (!measure) return;
    const { value, format, scaleMin } = measure;
    const top = Math.max(scaleMin, ...nodes.flatMap((node) => node.shards.map(value)));
    fill(grid, ...nodes.flatMap((node) => {
      const cells = node.shards.map((shard, index) => {
        const title = Object.entries(MEASURES).map(([name, other]) => `${name}: ${other.format(other.value(shard))}`).join('\n');
        const cell = h('div', { className: 'cell', title }, h('span', {}, `Shard ${index}`), h('b', {}, format(value(shard))));
        cell.style.setProperty('--heat', String(value(shard) / top));
        return cell;
      });
      return [h('span', 'muted', `Node ${node.id}`), h('div', 'row', ...cells, cells.length === 0 && h('span', 'muted', 'No data'))];
    }));
  };
  const choice = segments(Object.keys(MEASURES), (name) => {
    measure = MEASURES[name];
    draw();
  });
  /** @param {ClusterNode[]} latest */
  const set = (latest) => {
    nodes = latest;
    draw();
  };
  return { element: card('Load by shard', [choice], grid), set };
}

/** @returns {Table<ClusterNode & {isController: boolean}>} */
function nodeTable() {
  return new Table({
    title: 'Nodes',
    key: (node) => String(node.id),
    empty: () => emptyState('No nodes', 'No node has registered yet.'),
    columns: [
      { title: 'Node', value: (node) => node.id },
      {
        title: 'Status',
        cell: (node) => [
          node.online ? badge('Online', 'good') : badge('Offline', 'bad'),
          node.isController && badge('Metadata leader', 'info'),
          !node.broker && badge('Controller only'),
        ],
      },
      { title: 'Address', value: (node) => node.address ?? '–', kind: 'mono name' },
      { title: 'Rack', value: (node) => node.rack ?? '–' },
      numbers('Leaders', (node) => node.leaders),
      numbers('Replicas', (node) => node.replicas),
      numbers('Connections', (node) => node.connections),
      numbers('Disk free', (node) => node.diskAvailableBytes, bytes),
    ],
  });
}
