// The list of groups with their live lag.

/** @import { Group, View } from '../types.js' */
/** @import { Tone } from '../widgets.js' */
import { path } from '../api.js';
import { age } from '../format.js';
import { live } from '../live.js';
import { Table, numbers } from '../table.js';
import { badge, emptyState, heading, link } from '../widgets.js';

/** @type {Record<string, Tone>} Other states are transitions. */
const TONES = { Stable: 'good', Empty: '', Dead: 'bad' };

/** @param {string} state */
export const stateBadge = (state) => badge(state, TONES[state] ?? 'warn');

/**
 * @param {string} whenEmpty
 * @returns {Table<Group>}
 */
export function groupTable(whenEmpty) {
  return new Table({
    filter: 'Filter groups',
    key: (group) => group.id,
    empty: () => emptyState('No groups', whenEmpty),
    columns: [
      { title: 'Group', value: (group) => group.id, cell: ({ id }) => link(path`groups/${id}`, id), kind: 'name' },
      { title: 'Type', value: (group) => group.type },
      { title: 'State', value: (group) => group.state, cell: (group) => stateBadge(group.state) },
      { title: 'Topics', value: (group) => group.topics.join(', '), kind: 'key' },
      numbers('Members', (group) => group.members),
      numbers('Lag (records)', (group) => group.lag),
      numbers('Lag (time)', (group) => group.lagMs, age),
    ],
  });
}

/** @param {View} view */
export function groupsPage(view) {
  const table = groupTable('A group appears when a consumer joins it or commits an offset.');
  view.root.append(heading('Groups'));
  live(view, 'groups', 2000, [table.element], (/** @type {Group[]} */ groups) => table.set(groups));
}
