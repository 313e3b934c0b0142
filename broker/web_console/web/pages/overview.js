// The overview: whether clients are served, nodes, health, charts, and load by shard.

/** @import { ClusterNode, Overview, Shard, View } from '../types.js' */
import { chart } from '../chart.js';
import { fill, h } from '../dom.js';
import { byteRate, bytes, count, latency, percent, perSecond } from '../format.js';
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

/** The line is shown only if something is wrong, so it is never green. */
const SERVICE_TONES = /** @type {const} */ ({ all: 'warn', partial: 'bad', none: 'bad', unknown: 'warn' });

/** @param {View} view */
export function overviewPage(view) {
  const [status, service, problems, summary, heat] = [h('span'), h('div', 'stack'), h('div', 'stack'), figures(), heatMap()];
  const charts = [
    chart('Throughput', [{ label: 'In', value: (point) => point.bytesIn }, { label: 'Out', value: (point) => point.bytesOut }], { format: byteRate, scaleMin: 1024, base: 1024 }),
    chart('Produce latency', [{ label: 'p50', value: (point) => point.produceP50Us }, { label: 'p99', value: (point) => point.produceP99Us }], { format: latency, scaleMin: 1000 }, { route: 'overview/latency', label: 'Why slow?' }),
    chart('Requests', [{ label: 'All APIs', value: (point) => point.requests }], { format: perSecond, scaleMin: 10 }),
  ];
  const nodes = nodeTable();
  view.root.append(heading('Overview', { badges: status }));
  // The nodes come before the problems, of which an outage has many.
  const content = [service, summary.element, nodes.element, problems, h('div', 'columns', ...charts.map(({ element }) => element)), heat.element];
  live(view, 'overview', 2000, content, (/** @type {Overview} */ cluster) => {
    const isCritical = cluster.problems.some(({ critical }) => critical);
    fill(status, isCritical ? badge('Unhealthy', 'bad') : isDegraded(cluster) ? badge('Degraded', 'warn') : badge('Healthy', 'good'));
    const masks = (cluster.unmatchedMasks ?? []).map((mask) => notice(`The mask ${mask} matches no topic. Check millrace.console.masked.fields.`, 'warn'));
    fill(service, ...serviceNotices(cluster));
    fill(problems, ...healthNotices(cluster), ...masks);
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
    const rows = cluster.nodes.map((node) => ({ ...node, isController: node.id === cluster.controller }));
    nodes.set(rows.sort((a, b) => Number(a.online) - Number(b.online)));
  });
}

/** @param {Overview} cluster */
function isDegraded({ problems, nodes }) {
  return problems.length > 0 || nodes.some((node) => !node.online);
}

/** @param {string} message */
function sentence(message) {
  return `${message.charAt(0).toUpperCase()}${message.slice(1)}.`;
}

/**
 * The first line of `millrace cluster health`, unless all is well.
 * @param {Overview} cluster
 */
function serviceNotices(cluster) {
  const { service, stale } = cluster;
  return [
    (service.state !== 'all' || isDegraded(cluster)) && notice(sentence(service.message), SERVICE_TONES[service.state]),
    stale && notice('This node does not hear from all leaders, so this page may be outdated. Try the console of another node.', 'bad'),
  ];
}

/**
 * The node's health report, as `millrace cluster health` prints it.
 * @param {Overview} cluster
 */
function healthNotices({ problems, warnings }) {
  const findings = [...problems, ...warnings];
  const steps = new Set(findings.flatMap((finding) => finding.next_step ?? []));
  return [
    ...findings.map(({ message, critical }) => notice(sentence(message), critical ? 'bad' : 'warn')),
    ...[...steps].map((step) => notice(`Next step: ${step}`, 'info')),
  ];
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
          node.online ? badge('Online', 'good') : badge('Down', 'bad'),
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
