// Which pages to offer a user. The API checks every request, whatever the page offers.

/** @import { Session } from './types.js' */

/**
 * The operations on the cluster without which a page only denies. Other pages list what the user may see.
 * @type {Record<string, string[]>}
 */
const CLUSTER_OPERATIONS = {
  overview: ['Describe'],
  clients: ['Describe'],
  connectors: ['Describe'],
  'access/acls': ['Describe'],
  'access/users': ['Describe'],
  'access/roles': ['Describe'],
  'access/quotas': ['DescribeConfigs'],
  reassignments: ['Describe'],
  configs: ['DescribeConfigs'],
  links: ['DescribeConfigs'],
  drives: ['Describe'],
  backups: ['Describe', 'DescribeConfigs'],
};

/**
 * @param {Session} session
 * @param {string} route A page, or a section of which one tab is enough.
 */
export function mayOpen(session, route) {
  const pages = Object.entries(CLUSTER_OPERATIONS).filter(([page]) => page === route || page.startsWith(`${route}/`));
  return pages.length === 0 || pages.some(([, needed]) => needed.every((operation) => session.clusterOperations.includes(operation)));
}

/**
 * The section on which a user lands.
 * @param {Session} session
 */
export const homeOf = (session) => (mayOpen(session, 'overview') ? 'overview' : 'topics');

/**
 * The tabs that pass `isOffered`, in their order.
 * @param {Record<string, string>} labels By path segment.
 * @param {(tab: string) => boolean} isOffered
 */
export const offeredTabs = (labels, isOffered) => Object.fromEntries(Object.entries(labels).filter(([tab]) => isOffered(tab)));
