// Configs, transactions, links, drives, backups and connectors, on one node with two drives.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createConnection } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { start, startNode } from './fixture.js';
import { beginTransaction, hangTransaction } from './transactional_producer.js';

const TRACE = 'org.apache.kafka.connect.errors.ConnectException: <b>no table</b>\nCaused by: login with hush-hush\n\tat JdbcSinkTask.put(JdbcSinkTask.java:91)';

/** A mock of Kafka Connect with one connector, of which a task has failed. */
async function startConnect() {
  const worker = { worker_id: '10.0.0.7:8083' };
  const config = { 'connector.class': 'io.example.JdbcSinkConnector', 'connection.password': 'hush-hush', topics: 'orders', 'tasks.max': '2' };
  const status = { type: 'sink', connector: { state: 'RUNNING', ...worker }, tasks: [{ id: 0, state: 'RUNNING', ...worker }, { id: 1, state: 'FAILED', trace: TRACE, ...worker }] };
  /** @type {Record<string, () => unknown>} */
  const routes = {
    'GET /connectors?expand=status&expand=info': () => ({ 'orders sink': { status, info: { config } } }),
    'GET /connector-plugins/io.example.JdbcSinkConnector/config': () => [],
    'GET /connectors/orders%20sink': () => ({ config }),
    'GET /connectors/orders%20sink/status': () => status,
    'PUT /connectors/orders%20sink/pause': () => (status.connector.state = 'PAUSED'),
    'PUT /connectors/orders%20sink/resume': () => (status.connector.state = 'RUNNING'),
    'POST /connectors/orders%20sink/restart?includeTasks=true&onlyFailed=true': () => (status.tasks[1] = { id: 1, state: 'RUNNING', ...worker }),
  };
  const server = createServer((request, response) => {
    const route = routes[`${request.method} ${request.url}`];
    response.writeHead(route ? 200 : 404).end(JSON.stringify(route?.() ?? { message: 'not found' }));
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return { server, url: `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}` };
}

const folder = mkdtempSync(join(tmpdir(), 'millrace-drives-'));
process.once('exit', () => rmSync(folder, { recursive: true }));
const connect = await startConnect();
const source = await startNode(['--port', '0', '--shards', '1']);
const { page, dialog, bootstrap, open, click, see, row, submit, api, cli, screenshot } = await start(['--port', '0', '--shards', '1', ...[
  `log.dirs=${folder}/a,${folder}/b`,
  `millrace.remote.url=file://${folder}/bucket`,
  'remote.log.manager.task.interval.ms=100',
  `millrace.console.connect.url=${connect.url}`,
  'transaction.partition.verification.enable=false',
  'transaction.state.log.num.partitions=2',
].flatMap((setting) => ['--set', setting])]);

/**
 * Changes the source cluster through its console.
 * @param {string} method
 * @param {string} route
 * @param {unknown} [data]
 */
async function changeSource(method, route, data) {
  const response = await page.request.fetch(`${source.url}/api/${route}`, { method, data });
  assert.ok(response.ok(), await response.text());
}

test('the pages of a new cluster say what would fill them', async () => {
  for (const [route, text] of Object.entries({ transactions: 'No transactions', links: 'No links', backups: 'No topic is backed up', 'drives/1': 'No replicas' })) {
    await open(route);
    await see(text);
    await screenshot(`empty-${route.split('/')[0]}`);
  }
  await page.keyboard.type('gx');
  await page.getByRole('heading', { name: 'Transactions', exact: true }).waitFor();
});

test('a config is set for the cluster, overridden for a node and reset, and a secret is hidden', async () => {
  const [retention, filter] = [row(/^log\.retention\.ms/), page.getByLabel('Filter configs')];
  await open('configs');
  await filter.fill('log.retention.ms');
  await retention.getByRole('button', { name: 'Edit' }).click();
  await dialog.getByText('This can delete records').waitFor();
  await submit({ Value: 'soon' }, 'Save');
  await dialog.getByRole('alert').waitFor();
  await submit({ Value: '7d' }, 'Save');
  await retention.getByText('604800000').waitFor();
  await filter.fill('num.io.threads');
  await row(/^num\.io\.threads/).getByText('No effect', { exact: true }).waitFor();
  assert.equal(await row(/^num\.io\.threads/).getByRole('button').count(), 0);
  await filter.fill('');
  await screenshot('configs-cluster');

  await page.getByRole('link', { name: 'Node 1' }).click();
  await row('millrace.console.connect.url').getByText('Hidden').waitFor();
  await page.getByLabel('Changed only').check();
  assert.equal(await page.locator('tbody').getByText('default', { exact: true }).count(), 0);
  await retention.getByRole('button', { name: 'Edit' }).click();
  await submit({ Value: '14d' }, 'Save');
  await retention.getByText('node', { exact: true }).waitFor();
  await screenshot('configs-node');
  await retention.getByRole('button', { name: 'Reset' }).click();
  await submit({}, 'Reset');
  await retention.getByText('604800000').waitFor();
});

test('a hanging transaction stands out, and an open one lists its partitions', async () => {
  await api('POST', 'topics', { name: 'payments', partitions: 3 });
  await beginTransaction(bootstrap, 'billing/1', 'payments');
  await hangTransaction(bootstrap, 'payments');
  await open('transactions');
  await see('No coordinator will end 1 hanging transaction');
  await row('billing/1').getByText('Ongoing').waitFor();
  await screenshot('transactions');
  await click('How to abort');
  const command = await dialog.locator('pre').innerText();
  await click('Close');
  cli(command.split(' ').slice(1));
  await page.getByRole('heading', { name: 'Hanging' }).waitFor({ state: 'hidden' });
  await page.getByRole('link', { name: 'billing/1' }).click();
  await see('The open transaction began at');
  await row('payments').waitFor();
  await screenshot('transaction');
});

test('a link shows its mirrors, and one that has failed can be resumed', async () => {
  for (const name of ['quotes', 'trades']) {
    await changeSource('POST', 'topics', { name, partitions: 2 });
    await changeSource('POST', `topics/${name}/records`, { partition: 0, value: { text: 'a record' } });
  }
  cli(['link', 'create', 'dc1', '--source', source.bootstrap, '--topics', 'quotes,trades', '--sync-interval', '100ms']);
  await open('links/dc1/partitions');
  await row(/^trades0110$/).waitFor();
  await screenshot('link-partitions');
  await changeSource('DELETE', 'topics/trades', {});
  await changeSource('POST', 'topics', { name: 'trades', partitions: 2 });
  await open('links');
  await row('dc1').getByText('Has errors').waitFor();
  await screenshot('links');
  await page.getByRole('link', { name: 'dc1' }).click();
  await row('trades').getByText('Failed', { exact: true }).waitFor();
  await row('quotes').getByText('Mirroring').waitFor();
  await screenshot('link');
  await click('Resume failed topics');
  await submit({}, 'Resume');
  await see('Resumed the failed topics of dc1.');
});

test('a deletion says what the backup keeps, and what it has lost', async () => {
  await api('POST', 'topics', { name: 'fills', partitions: 1, configs: { 'millrace.backup.interval.ms': '3600000' } });
  await page.route('**/api/topics/fills', async (route) => {
    const response = await route.fetch();
    await route.fulfill(route.request().method() === 'DELETE' ? { json: { note: 'It cannot be restored in full.' } } : { response });
  });
  await open('topics/fills');
  await click('Delete topic');
  await dialog.getByText('Its backup stays for 1 d').waitFor();
  await submit({ 'Type the name to confirm': 'fills' }, 'Delete');
  await dialog.getByText('It cannot be restored in full.').waitFor();
  await click('Close');
  await page.waitForURL('**/#/topics');
  await page.unroute('**/api/topics/fills');
});

test('an overdue upload and an incomplete restore point stand out', async () => {
  const topics = [{ name: 'late', mode: 'backup', lackingOffsets: 5, ageMs: 900_000, behind: true }];
  const point = { requested: false, complete: false, pendingTopics: [], lostTopics: [], unnamedTopics: 0 };
  const points = [{ ...point, time: 2000, pendingTopics: ['slow'] }, { ...point, time: 1000, lostTopics: ['gone'], unnamedTopics: 2 }];
  const responses = { backups: { ...(await api('GET', 'backups')), topics }, 'backups/points': { points, deleted: [{ name: 'old', time: 0, keptUntil: null, loss: 'the store was down' }] } };
  for (const [route, json] of Object.entries(responses)) await page.route(`**/api/${route}`, (request) => request.fulfill({ json }));
  await open('backups');
  await row('late').getByText('Behind').waitFor();
  await row('slow').getByText('Uploading').waitFor();
  await row('gone (lost), 2 more').getByText('Incomplete').waitFor();
  await row(/^old/).getByText('the store was down').waitFor();
  await page.locator('.lead', { hasText: 'None' }).waitFor();
  await screenshot('backups-incomplete');
  points.push({ ...point, time: 500, complete: true }, { ...point, time: 100, complete: true });
  await click('Refresh');
  await see('2 newer points are not complete.');
  assert.match((await page.locator('main .card:visible').first().textContent()) ?? '', /^Newest complete restore point.*:00\.500 UTC/);
  for (const route of Object.keys(responses)) await page.unroute(`**/api/${route}`);
  await open('topics');
});

test('backups show which topics the bucket has, and when it fails', async () => {
  await api('POST', 'topics', { name: 'orders', partitions: 1, configs: { 'millrace.backup.interval.ms': '3600000' } });
  cli(['produce', 'orders'], 'first\n');
  cli(['backup', 'now']);
  await open('backups');
  await row('orders').getByText('Up to date').waitFor();
  cli(['produce', 'orders'], 'second\nthird\n');
  await row('orders').getByText('On schedule').waitFor();
  await row('payments').getByText('Not backed up').waitFor();
  await row('backup now').getByText('Complete', { exact: true }).first().waitFor();
  await screenshot('backups');
  renameSync(`${folder}/bucket`, `${folder}/unmounted`);
  writeFileSync(`${folder}/bucket`, '');
  await api('PATCH', 'topics/orders/configs', { 'millrace.backup.interval.ms': '100' });
  await page.getByRole('alert').getByText(/store/).first().waitFor();
  await screenshot('backups-failing');
});

test('drives show their state, and a thousand replicas in pages', async () => {
  await api('POST', 'topics', { name: 'wide', partitions: 1000 });
  cli(['drive', 'cordon', '1', `${folder}/b`]);
  await open('drives');
  await row(`${folder}/b`).getByText('Cordoned').waitFor();
  await see('2 of 2');
  await screenshot('drives');
  await page.getByRole('link', { name: 'Node 1' }).first().click();
  await see(/^1–50 of 1,0\d\d$/);
  await screenshot('node-drives');
  await page.getByLabel('Filter replicas').fill('payments');
  assert.equal(await row('payments').count(), 3);
});

test('a connected client is listed, and its id stays text', async () => {
  const id = '<b>till</b>';
  const { hostname, port } = new URL(`kafka://${bootstrap}`);
  const socket = createConnection(Number(port), hostname).unref();
  // ApiVersions, version 0.
  socket.write(Buffer.from([0, 0, 0, 10 + id.length, 0, 18, 0, 0, 0, 0, 0, 1, 0, id.length, ...Buffer.from(id)]));
  await once(socket, 'data');
  await open('clients');
  await row(id).getByText('ANONYMOUS').waitFor();
  await screenshot('clients');

  const [model] = (await api('GET', 'clients')).clients;
  const clients = ['NOT_LEADER_OR_FOLLOWER', 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED'].map((error, index) => ({
    ...model, id: index, clientId: 'consumer-billing-reconciliation-eu-west-1-7f9c2d', user: 'User:billing-reconciliation', errors: [{ api: 'InitProducerId', error, count: 3, ageMs: 9000 }],
  }));
  await page.route('**/api/clients', (route) => route.fulfill({ json: { clients, next: null, failures: [] } }));
  await see('TRANSACTIONAL_ID_AUTHORIZATION_FAILED');
  assert.equal(await page.locator('.stat', { hasText: 'With errors' }).locator('dd').textContent(), '1');
  assert.ok(await page.locator('.scroll').evaluate((table) => table.scrollWidth <= table.clientWidth), 'the errors fit the page');
  await screenshot('clients-errors');
  await page.unroute('**/api/clients');
  socket.destroy();
});

test('the latency chart leads to the flight recorder', async () => {
  await open('overview');
  await page.getByRole('link', { name: 'Why slow?' }).click();
  await page.getByRole('heading', { name: 'Slowest records', exact: true }).waitFor();
  await screenshot('latency');
  await open('overview');
  const chart = page.getByRole('img', { name: 'Produce latency' });
  await chart.locator('text').first().waitFor();
  await chart.click();
  await page.getByRole('heading', { name: 'Latency around' }).waitFor();
});

test('the first visit of the overview shows the time before it', async () => {
  const visited = Date.now();
  const { history } = await (await page.request.get(`${source.url}/api/overview`)).json();
  assert.ok(history[0].time < visited, 'the source has run since the first of these tests');
});

test('the flight recorder begins with the main cause, and filters by topic', async () => {
  await api('POST', 'topics', { name: 'ticks', partitions: 1 });
  await api('POST', 'topics', { name: 'quiet', partitions: 1 });
  cli(['quota', 'set', '--default-client-id', 'producer_byte_rate=100']);
  cli(['produce', 'ticks'], `${'x'.repeat(50_000)}\n`);
  cli(['quota', 'remove', '--default-client-id']);
  await open('overview/latency');
  await page.locator('.shares span').first().getByText('quota').waitFor();
  await see('A client exceeded its quota.');
  await see('The recorder cannot see');
  await page.getByRole('heading', { name: 'Throttled producers' }).waitFor();
  assert.doesNotMatch((await page.locator('main').textContent()) ?? '', /::/);
  await screenshot('latency-quota');
  await click('Drives');
  await page.getByRole('heading', { name: 'Longest waits for a drive' }).waitFor();

  const filter = async (/** @type {string} */ topic) => {
    await page.getByLabel('Filter by topic').fill(topic);
    await page.keyboard.press('Enter');
  };
  await filter('quiet');
  await see('No record took a millisecond or more.');
  await screenshot('latency-quiet');
  await filter('<b>gone</b>');
  await see(/topic <b>gone<\/b> does not exist/i);
});

test('the causes of a record are never clipped', async () => {
  const report = await api('GET', 'latency');
  const explanation = 'validation of an earlier batch (879 KiB) 412 ms, follower (node 3: waiting for a CPU) 38.2 ms, work on the shard (compaction) 12 ms';
  const entry = { time_ms: 0, shard: 0, duration_us: 463_000, topic: 'payments.settlement.eu-west-1.instructions', partition: 11 };
  const node = { ...report.nodes[0], throttles: [], records: [{ ...entry, offset: 9_000_000_001, explanation }], elections: [{ ...entry, partitions: 12, previous_leader: 2 }] };
  await page.route('**/api/latency', (route) => route.fulfill({ json: { ...report, nodes: [node] } }));
  await open('overview/latency');
  await row('and 11 more').getByText('Node 2').waitFor();
  assert.ok(await page.locator('.scroll', { hasText: explanation }).evaluate((table) => table.scrollWidth <= table.clientWidth));
  await screenshot('latency-election');
  await page.unroute('**/api/latency');
});

// The tests of the API stop a node; this cluster has only one.
test('a page shows the other nodes while one is missing, and its totals do not look healthy', async () => {
  for (const [route, texts] of Object.entries({ drives: [`${folder}/a`, '2 of 3+'], transactions: ['billing/1', 'Unknown'] })) {
    const json = { ...(await api('GET', route)), failures: [{ node: 2, error: 'it is down' }] };
    await page.route(`**/api/${route}`, (request) => request.fulfill({ json }));
    await open(route);
    for (const text of ['This page lacks the data of node 2: it is down.', ...texts]) await see(text);
    await screenshot(`${route}-node-down`);
    await page.unroute(`**/api/${route}`);
  }
});

test('a connector shows its trace and config without secrets, and is restarted, paused and resumed', async () => {
  const state = page.locator('.heading .badge').first();
  await open('connectors');
  await row('orders sink').getByText('1 task failed').waitFor();
  await screenshot('connectors');
  await page.getByRole('link', { name: 'orders sink' }).click();
  await row('connection.password').getByText('Hidden').waitFor();
  await screenshot('connector');
  await click('Show trace');
  await dialog.getByText('<b>no table</b>').waitFor();
  await dialog.getByText('Caused by: login with [redacted]').waitFor();
  assert.doesNotMatch(await page.content(), /hush/);
  await screenshot('connector-trace');
  await click('Close');
  await click('Restart failed');
  await submit({}, 'Restart');
  await see('2 of 2');
  await click('Pause');
  await submit({}, 'Pause');
  await state.getByText('Paused').waitFor();
  await click('Resume');
  await submit({}, 'Resume');
  await state.getByText('Running').waitFor();

  connect.server.removeAllListeners('request').on('request', (request) => request.socket.destroy());
  await open('connectors');
  await see(`The request to Kafka Connect at ${connect.url} failed`);
  await screenshot('connect-down');

  const unconfigured = await page.request.get(`${source.url}/api/connectors`);
  await page.route('**/api/connectors', (route) => route.fulfill({ response: unconfigured }));
  await see('No Connect cluster');
  await screenshot('connect-unset');
});
