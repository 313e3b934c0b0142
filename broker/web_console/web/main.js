// The frame of the console: session, navigation, theme and keyboard shortcuts.

/** @import { IconName } from './dom.js' */
/** @import { Session, View } from './types.js' */
import { ApiError, LOGGED_OUT, call, get } from './api.js';
import { openDialog, toasts } from './dialog.js';
import { fill, h, icon } from './dom.js';
import { showsUtc, switchZone } from './format.js';
import { errorState } from './live.js';
import { finishSignOn } from './login_redirect.js';
import { homeOf, mayOpen } from './navigation.js';
import { accessPage } from './pages/access.js';
import { backupsPage } from './pages/backups.js';
import { clientsPage } from './pages/clients.js';
import { configsPage } from './pages/configs.js';
import { connectorPage, connectorsPage } from './pages/connectors.js';
import { drivesPage, nodeDrivesPage } from './pages/drives.js';
import { groupPage } from './pages/group.js';
import { groupsPage } from './pages/groups.js';
import { latencyPage } from './pages/latency.js';
import { linkPage, linksPage } from './pages/links.js';
import { loginPage } from './pages/login.js';
import { overviewPage } from './pages/overview.js';
import { reassignmentsPage } from './pages/reassignments.js';
import { schemasPage, subjectPage } from './pages/schemas.js';
import { topicPage } from './pages/topic.js';
import { topicsPage } from './pages/topics.js';
import { transactionPage, transactionsPage } from './pages/transactions.js';
import { badge, brand, emptyState, heading, link } from './widgets.js';

/** @typedef {(view: View) => void} Page */
/** @type {{name: IconName, label: string, page: Page, item?: Page, key?: string}[]} The shortcut is `g` and `key`, or the first letter. */
const SECTIONS = [
  { name: 'overview', label: 'Overview', page: overviewPage, item: latencyPage },
  { name: 'topics', label: 'Topics', page: topicsPage, item: topicPage },
  { name: 'groups', label: 'Groups', page: groupsPage, item: groupPage },
  { name: 'clients', label: 'Clients', page: clientsPage, item: clientsPage, key: 'i' },
  { name: 'transactions', label: 'Transactions', page: transactionsPage, item: transactionPage, key: 'x' },
  { name: 'schemas', label: 'Schemas', page: schemasPage, item: subjectPage },
  { name: 'connectors', label: 'Connectors', page: connectorsPage, item: connectorPage, key: 'n' },
  { name: 'access', label: 'Access', page: accessPage },
  { name: 'reassignments', label: 'Reassignments', page: reassignmentsPage },
  { name: 'configs', label: 'Configs', page: configsPage },
  { name: 'links', label: 'Links', page: linksPage, item: linkPage },
  { name: 'drives', label: 'Drives', page: drivesPage, item: nodeDrivesPage },
  { name: 'backups', label: 'Backups', page: backupsPage },
];
const THEME_KEY = 'millrace-theme';

const main = h('main', { tabIndex: -1 });
const navigation = h('nav', { ariaLabel: 'Sections' });
/** @type {?Session} */
let session = null;
let visit = new AbortController();
let previousKey = '';

/** @param {string} [failure] Why a single sign-on has just failed. */
async function start(failure) {
  leavePage();
  session = null;
  try {
    session = await /** @type {Promise<Session>} */ (get('session'));
    // A bookmark of the console usually names its first page.
    if (route().join('/') === 'overview') history.replaceState(null, '', `#/${homeOf(session)}`);
    fill(document.body, shell(session), toasts);
    showPage();
  } catch (error) {
    const needsLogin = error instanceof ApiError && error.status === 401;
    const retry = () => start();
    const content = needsLogin ? await loginPage(retry, failure).catch((other) => errorState(other, retry)) : errorState(error, retry);
    fill(document.body, h('main', 'login', content));
    /** @type {?HTMLElement} */ (document.querySelector('button, input, textarea'))?.focus();
  }
}

async function logOut() {
  try {
    await call('DELETE', 'session');
    // The next user may not be allowed to open this page.
    history.replaceState(null, '', location.pathname);
  } finally {
    await start();
  }
}

/** @param {Session} current */
function shell({ principal, authenticated, readOnly, node, version, clusterId, clusterName }) {
  /**
   * @param {IconName} symbol
   * @param {string} label
   * @param {() => unknown} action
   */
  const tool = (symbol, label, action) => h('button', { onclick: () => void action() }, icon(symbol), label);
  const who = h('div', 'who small',
    authenticated && h('strong', {}, principal),
    h('span', { className: 'muted', title: `Cluster ${clusterId}` }, `Node ${node} · version ${version}`),
    readOnly && badge('Read-only', 'warn'),
  );
  const footer = h('footer', {},
    tool('theme', 'Switch theme', switchTheme),
    zoneSwitch(),
    tool('keys', 'Shortcuts', showShortcuts),
    authenticated && tool('leave', 'Log out', logOut),
    who,
  );
  const skip = h('button', { className: 'skip', onclick: () => main.focus() }, 'Skip to content');
  return h('div', 'shell', skip, h('aside', 'side', h('div', {}, brand('div', clusterName ?? clusterId), navigation, footer)), main);
}

function leavePage() {
  visit.abort();
  visit = new AbortController();
  document.querySelectorAll('dialog').forEach((dialog) => dialog.close());
}

/** The decoded segments of the location. What follows `?` belongs to the page. */
function route() {
  try {
    return location.hash.replace(/\?.*/, '').split('/').slice(1).filter(Boolean).map(decodeURIComponent);
  } catch {
    return ['invalid'];
  }
}

const offeredSections = () => SECTIONS.filter(({ name }) => session && mayOpen(session, name));

function showPage() {
  if (!session) return;
  leavePage();
  const [name = homeOf(session), ...path] = route();
  fill(navigation, ...offeredSections().map((section) => {
    const ariaCurrent = section.name === name ? 'page' : null;
    return h('a', { href: `#/${section.name}`, ariaCurrent }, icon(section.name), section.label);
  }));
  fill(main);
  main.focus({ preventScroll: true });
  window.scrollTo(0, 0);
  const section = SECTIONS.find((known) => known.name === name);
  const page = (path.length > 0 ? section?.item : undefined) ?? section?.page ?? unknownPage;
  page({ root: main, signal: visit.signal, session, path });
}

/** @param {View} view */
function unknownPage({ root, session }) {
  const home = homeOf(session);
  const state = emptyState('There is no such page', 'Check the address.', { action: link(home, `Go to the ${home}`) });
  root.append(heading('Not found'), h('div', 'card', state));
}

function switchTheme() {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme ? dataset.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches;
  dataset.theme = isDark ? 'light' : 'dark';
  localStorage.setItem(THEME_KEY, dataset.theme);
}

function zoneSwitch() {
  const element = h('button');
  const draw = () => fill(element, icon('clock'), showsUtc() ? 'Show local time' : 'Show UTC');
  element.onclick = () => {
    switchZone();
    draw();
    showPage();
    element.focus();
  };
  draw();
  return element;
}

function showShortcuts() {
  /** @type {[keys: string[], effect: string][]} */
  const shortcuts = [[['/'], 'Filter or search'], [['↓', '↑'], 'Move between rows'], [['Esc'], 'Close a dialog'], [['?'], 'Show this list']];
  for (const { name, label, key } of offeredSections()) shortcuts.push([['g', key ?? name.charAt(0)], `Go to ${label}`]);
  const rows = shortcuts.map(([keys, effect]) => h('div', 'row', effect, h('span', 'push'), ...keys.map((key) => h('kbd', {}, key))));
  openDialog({ title: 'Keyboard shortcuts', body: rows });
}

/** @param {KeyboardEvent} event */
function handleShortcut(event) {
  const isTyping = event.target instanceof Element && event.target.closest('input, textarea, select, dialog');
  if (!session || isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const section = previousKey === 'g' && SECTIONS.find(({ name, key }) => (key ?? name.charAt(0)) === event.key);
  previousKey = section ? '' : event.key;
  if (section && mayOpen(session, section.name)) location.hash = `#/${section.name}`;
  else if (event.key === '?') showShortcuts();
  else if (event.key === '/') /** @type {?HTMLElement} */ (main.querySelector('input[type=search]'))?.focus();
  else return;
  event.preventDefault();
}

const theme = localStorage.getItem(THEME_KEY);
if (theme) document.documentElement.dataset.theme = theme;
window.addEventListener('hashchange', showPage);
window.addEventListener('keydown', handleShortcut);
window.addEventListener(LOGGED_OUT, () => session && void start());
void finishSignOn().then(start);
