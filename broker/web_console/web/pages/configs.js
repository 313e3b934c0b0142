// The dynamic defaults of the cluster, and the configs of each node.

/** @import { BrokerConfig, BrokerConfigs } from '../operation_types.js' */
/** @import { View } from '../types.js' */
import { call, path } from '../api.js';
import { openDialog } from '../dialog.js';
import { fill, h } from '../dom.js';
import { live } from '../live.js';
import { Table } from '../table.js';
import { badge, changeButton, checkbox, emptyState, field, heading, input, notice, tabs } from '../widgets.js';

const REFRESH_MS = 10_000;
/** In the order of precedence. */
const SOURCES = ['node', 'cluster', 'file', 'default'];

/** @param {{value: ?string, sensitive: boolean, source?: string}} config */
export function configValue({ value, sensitive, source }) {
  if (sensitive && source !== 'default') return badge('Hidden');
  return value ? h('code', {}, value) : h('span', 'muted', value === null ? 'Not set' : 'Empty');
}

/** Stands in for the button that would edit a key. */
export const noEffectLabel = () => h('span', { className: 'muted small', title: 'Millrace accepts this key of Kafka, but does not use it' }, 'No effect');

/** @param {View} view */
export function configsPage(view) {
  const [scope = 'cluster'] = view.path;
  const [scopes, root] = [h('div'), h('div', 'stack')];
  const isCluster = scope === 'cluster';
  const route = isCluster ? 'configs' : path`configs/${scope}`;
  const table = configTable(view, route, isCluster ? null : scope, () => (refreshNode ?? refresh)());
  /** @type {(() => unknown) | undefined} */
  let refreshNode;
  let shownTabs = '';
  if (isCluster) root.append(h('p', 'muted', 'These keys can change without a restart. A value set here replaces that of each node’s file.'), table.element);
  view.root.append(heading('Configs'));
  const refresh = live(view, 'configs', REFRESH_MS, [scopes, root], (/** @type {BrokerConfigs} */ { nodes, configs }) => {
    const labels = Object.fromEntries(nodes.map(({ id, online }) => [id, `Node ${id}${online ? '' : ' (down)'}`]));
    if (shownTabs !== JSON.stringify(labels)) {
      shownTabs = JSON.stringify(labels);
      // An object lists its numeric keys first.
      const links = tabs('configs', { cluster: 'Cluster default' }, scope);
      links.append(...tabs('configs', labels, scope).children);
      fill(scopes, links);
    }
    if (isCluster) table.set(configs);
    else refreshNode ??= live({ ...view, root }, route, REFRESH_MS, [table.element], table.set);
  });
}

/**
 * @param {View} view
 * @param {string} route
 * @param {?string} node Null for the cluster.
 * @param {() => unknown} done
 */
function configTable(view, route, node, done) {
  const [ownSource, owner] = node === null ? ['cluster', 'all nodes'] : ['node', `node ${node}`];
  /**
   * @param {string} name
   * @param {?string} value Null resets it.
   */
  const change = async (name, value) => {
    await call('PATCH', route, { [name]: value });
    return `${value === null ? 'Reset' : 'Changed'} ${name} for ${owner}.`;
  };
  /** @param {BrokerConfig} config */
  const warning = (config) => config.deletesRecords && notice('This can delete records of every topic that has no value of its own.', 'warn');
  /** @param {BrokerConfig} config */
  const edit = (config) => {
    const value = config.sensitive ? input({ type: 'password', autocomplete: 'new-password', required: true }) : input({ value: config.value ?? '' });
    const body = [field('Value', value, config.doc ?? undefined), warning(config)];
    openDialog({ title: `Edit ${config.name} for ${owner}`, body, submit: 'Save', action: () => change(config.name, value.value), done });
  };
  /** @param {BrokerConfig} config */
  const reset = (config) => {
    const text = node === null ? 'Each node then uses the value of its file, or the default.' : 'The node then uses the value of the cluster, of its file, or the default.';
    const body = [h('p', {}, text), warning(config)];
    openDialog({ title: `Reset ${config.name} for ${owner}`, body, submit: 'Reset', action: () => change(config.name, null), done });
  };
  /** @param {BrokerConfig} config */
  const editButton = (config) => {
    if (config.noEffect) return config.source !== ownSource && noEffectLabel();
    if (config.dynamic) return changeButton(view, 'Edit', () => edit(config));
    return h('span', { className: 'muted small', title: 'Change it in the node’s file, and restart the node' }, 'Static');
  };
  // The keys of a listener are listed only once they are set.
  const add = () => {
    const [name, value] = [input({ required: true, placeholder: 'listener.name.internal.max.connections' }), input()];
    const body = [field('Name', name), field('Value', value)];
    openDialog({ title: `Set a config for ${owner}`, body, submit: 'Save', action: () => change(name.value.trim(), value.value), done });
  };
  const changedOnly = checkbox('Changed only');
  /** @type {Table<BrokerConfig>} */
  const table = new Table({
    filter: 'Filter configs',
    tools: [changedOnly.element, changeButton(view, 'Set a config', add, 'push')],
    key: (config) => config.name,
    empty: () => emptyState('Nothing is changed', `No config is set for ${owner}.`),
    columns: [
      { title: 'Name', value: (config) => config.name, cell: (config) => [h('code', {}, config.name), h('p', 'muted small', config.doc)], kind: 'wrap' },
      { title: 'Value', value: (config) => config.value, cell: (config) => configValue(config), kind: 'wrap' },
      { title: 'Source', value: (config) => config.source, cell: ({ source }) => badge(source, source === 'default' ? '' : 'info') },
      {
        title: '',
        kind: 'actions',
        cell: (config) => [
          config.source === ownSource && changeButton(view, 'Reset', () => reset(config)),
          editButton(config),
        ],
      },
    ],
  });
  /** @type {BrokerConfig[]} */
  let all = [];
  const show = () => table.set(all.filter(({ source }) => !changedOnly.box.checked || source !== 'default'));
  changedOnly.box.onchange = show;
  /** @param {BrokerConfig[]} configs */
  const set = (configs) => {
    all = configs.sort((a, b) => SOURCES.indexOf(a.source) - SOURCES.indexOf(b.source) || Number(a.noEffect) - Number(b.noEffect));
    show();
  };
  return { element: table.element, set };
}
