// The main task of each page that needs only one node.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { start } from './fixture.js';

const settings = ['offsets.topic.num.partitions=1', 'group.initial.rebalance.delay.ms=0', 'millrace.console.search.bytes.per.second=1000000'];
const { page, dialog, open, click, see, row, submit, api, cli, background, screenshot } = await start([
  ...['--port', '0', '--shards', '2'],
  ...settings.flatMap((setting) => ['--set', setting]),
]);
const MARKUP = '<script>document.title="hacked"</script><img src=x onerror=alert(1)>';

test('an empty cluster and a missing topic explain themselves', async () => {
  for (const [route, text] of Object.entries({
    topics: 'No topics', groups: 'No groups', access: 'Authorization is off', 'topics/missing': 'Topic missing does not exist',
  })) {
    await open(route);
    await see(text);
    await screenshot(`empty-${route.replace('/', '-')}`);
  }
});

test('a topic is created, configured, extended and deleted', async () => {
  await open('topics');
  await click('Create topic');
  await submit({ Name: 'payments', Partitions: '2', Configs: 'retention.ms=soon' }, 'Create');
  await dialog.getByRole('alert').getByText('retention.ms').waitFor();
  await screenshot('create-topic');
  await submit({ Configs: 'retention.ms=1000' }, 'Create');
  await page.getByRole('main').getByRole('link', { name: 'Configs' }).click();
  await row(/^retention\.ms/).getByRole('button', { name: 'Edit' }).click();
  await submit({ Value: '7777' }, 'Save');
  await row('7777').waitFor();
  await click('Set a config');
  await submit({ Name: 'retention.bytes', Value: '8888' }, 'Save');
  await row('8888').waitFor();
  await screenshot('configs');
  await page.getByRole('link', { name: 'Partitions' }).click();
  await click('Add partitions');
  await submit({}, 'Add');
  await row(/^2/).waitFor();
  await screenshot('partitions');
  await open('topics');
  await row('payments').getByText('7.8 s, 8.68 KiB per partition').waitFor();
  await page.getByRole('link', { name: 'payments' }).click();
  await click('Delete topic');
  await dialog.getByText('No backup keeps this topic').waitFor();
  await submit({ 'Type the name to confirm': 'payments' }, 'Delete');
  await see('No topics');
});

test('an outage begins with whether clients are served, and with the nodes', async () => {
  const cluster = await api('GET', 'overview');
  const message = 'clients are partly served: <b>orders</b> (4 of 6 partitions) cannot be read or written; node 3 (host-c) is down';
  const problems = Array.from({ length: 12 }, (_, index) => ({ kind: 'offline-partitions', message: `problem ${index}`, affected: [], critical: true, next_step: null }));
  const nodes = [1, 2, 3].map((id) => ({ ...cluster.nodes[0], id, online: id < 3 }));
  const json = { ...cluster, service: { ...cluster.service, state: 'partial', message }, problems, nodes };
  await page.route('**/api/overview', (route) => route.fulfill({ json }));
  await open('overview');
  await see('Problem 11.');
  assert.equal(await page.locator('main .notice').first().textContent(), `C${message.slice(1)}.`);
  assert.match((await page.locator('tbody tr').first().textContent()) ?? '', /^3Down/);
  assert.ok(await page.locator('main table').evaluate((table) => table.getBoundingClientRect().bottom <= window.innerHeight));
  assert.ok(await page.locator('.brand .cluster').evaluate((id) => id.clientHeight < 20), 'the id of the cluster takes one line');
  await screenshot('outage');
  await page.unroute('**/api/overview');
});

test('a node that is down is not reported in green, even while all clients are served', async () => {
  const cluster = await api('GET', 'overview');
  const service = { ...cluster.service, state: 'all', message: 'clients are served: all topics work; node 3 is down' };
  const nodes = [1, 2, 3].map((id) => ({ ...cluster.nodes[0], id, online: id < 3 }));
  const down = { kind: 'nodes-down', message: 'node 3 has missed its heartbeats', affected: [], critical: false, next_step: null };
  for (const problems of [[down], []]) {
    await page.route('**/api/overview', (route) => route.fulfill({ json: { ...cluster, service, problems, nodes } }));
    await open('topics');
    await open('overview');
    await page.locator('main .notice.warn', { hasText: 'node 3 is down' }).waitFor();
    await page.locator('.heading .badge', { hasText: 'Degraded' }).waitFor();
    assert.equal(await page.locator('main .notice.good').count(), 0);
    await screenshot('node-down');
    await page.unroute('**/api/overview');
  }
});

test('a record with a script tag is shown as text, as JSON and in hex', async () => {
  await api('POST', 'topics', { name: 'markup' });
  await open('topics/markup');
  await click('Produce record');
  const Value = `{"id":12345678901234567890,"html":${JSON.stringify(MARKUP)},"tags":[]}`;
  await screenshot('produce');
  await submit({ Key: MARKUP, Value, Headers: `<b>=${MARKUP}` }, 'Produce');
  await row(MARKUP).click();
  const value = dialog.getByRole('region', { name: 'Value' });
  await value.getByText('"id": 12345678901234567890,').waitFor();
  await dialog.getByRole('cell', { name: MARKUP }).waitFor();
  await screenshot('record');
  await value.getByRole('button', { name: 'Hex' }).click();
  await value.getByText('7b 22 69 64').waitFor();
  assert.equal(await page.locator('body script, main img, dialog img').count(), 0);
  assert.equal(await page.title(), `markup · ${(await api('GET', 'session')).clusterId} · Millrace`);
  await page.keyboard.press('Escape');
});

test('a FIX message is shown as text, and as fields with their names', async () => {
  const message = (/** @type {string[]} */ ...fields) => ['8=FIX.4.4', ...fields, ''].join('\x01');
  const value = dialog.getByRole('region', { name: 'Value' });
  /** @param {string} text Of the record's row. */
  const fieldsOf = async (text) => {
    await row(text).click();
    await value.getByRole('cell', { name: 'BeginString' }).waitFor();
    const rows = await value.locator('tbody tr').all();
    return (await Promise.all(rows.map((field) => field.locator('td').allTextContents()))).map((cells) => cells.join(';'));
  };
  await api('POST', 'topics', { name: 'fix' });
  cli(['produce', 'fix'], Buffer.concat([
    Buffer.from(`${message('35=D', '55=AAPL', '54=1', `58=${MARKUP}`, '354=7', '355=é\x0155=X', '9001=a=b', '40=constructor', 'rest')}\n`),
    Buffer.from(`${message('55=NESN', '58=Zürich', '95=99', '96=short', '10=000')}\n`, 'latin1'),
    Buffer.from('8=FIXT.1.1|35=8|55=MSFT\n'),
    Buffer.from(`${message('55=LONG', ...Array(3000).fill('269=0'))}\n`),
    Buffer.from('8=\x01\x02\n'),
  ]));
  await open('topics/fix');
  await row('38 3d 01 02').waitFor();
  await screenshot('fix-records');
  assert.deepEqual(await fieldsOf('8=FIX.4.4|35=D|55=AAPL|'), [
    '35;MsgType;D NewOrderSingle', '55;Symbol;AAPL', '54;Side;1 Buy', `58;Text;${MARKUP}`,
    '354;EncodedTextLen;7', '355;EncodedText;é␁55=X', '9001;;a=b', '40;OrdType;constructor', ';;rest', '8;BeginString;FIX.4.4',
  ]);
  await screenshot('fix');
  assert.equal(await page.locator('body script, main img, dialog img').count(), 0);
  await value.getByRole('button', { name: 'Hex' }).click();
  await value.getByText('2e 34 01 33 35').waitFor();
  await page.keyboard.press('Escape');
  assert.deepEqual((await fieldsOf('58=Zürich|')).slice(1), ['58;Text;Zürich', '95;RawDataLength;99', '96;RawData;short', '8;BeginString;FIX.4.4', '10;CheckSum;000']);
  await page.keyboard.press('Escape');
  assert.deepEqual((await fieldsOf('55=MSFT')).slice(0, 2), ['35;MsgType;8 ExecutionReport', '55;Symbol;MSFT']);
  await page.keyboard.press('Escape');
  await row('55=LONG').click();
  await value.getByText('more; see them as text').waitFor();
  assert.equal(await value.locator('tbody tr').count(), 2000);
  await page.keyboard.press('Escape');
  await page.getByLabel('Search', { exact: true }).fill('55=aapl');
  await page.keyboard.press('Enter');
  assert.equal(await row('35=D').locator('mark').textContent(), '55=AAPL');
});

test('records are browsed, searched with progress and cancel, and tailed', async () => {
  await api('POST', 'topics', { name: 'orders' });
  const order = (/** @type {number} */ id) => JSON.stringify({ id, customer: `customer-${id % 97}`, status: id === 7 ? 'declined' : 'paid', total: id * 3.5 });
  cli(['produce', 'orders'], Array.from({ length: 30_000 }, (_, id) => `${order(id)}\n`).join(''));
  await open('topics/orders');
  await row('"id":29999,').waitFor();
  await screenshot('records');
  await click('Load more');
  await row('"id":29900,').waitFor();

  // The rate limit needs several requests for this topic. Holding the second leaves time to cancel.
  await page.route('**/search', (route) => (route.request().postDataJSON().cursor ? undefined : route.continue()));
  await page.getByLabel('Search', { exact: true }).fill('DECLINED');
  await page.keyboard.press('Enter');
  await see(/Searched [\d,]+ of 30,000/);
  await click('Cancel');
  await see('No record has matched so far.');
  await page.unroute('**/search');
  await click('Continue searching');
  await row('"id":7,').locator('mark').waitFor();
  await see('Searched 30,000 of 30,000');
  await screenshot('search');

  await page.getByLabel('Search', { exact: true }).fill('');
  await page.getByLabel('Start at').selectOption('offset');
  await page.getByLabel('Offset', { exact: true }).fill('500');
  await page.keyboard.press('Enter');
  await row('"id":549,').waitFor();
  await click('Live tail');
  await see('Waiting for records');
  cli(['produce', 'orders'], 'fresh\n');
  await row('fresh').waitFor();
  assert.equal(await page.locator('tbody tr').count(), 1);
});

test('a group shows its lag and members, and is reset after a preview', async () => {
  await api('PUT', `groups/${encodeURIComponent(MARKUP)}/offsets`, [{ topic: 'orders', partition: 0, offset: 29_000 }]);
  const member = background(['consume', 'markup', '--group', 'billing', '--follow']);
  await open('groups');
  await row(MARKUP).getByText('1,001').waitFor();
  await row('billing').getByText('Stable').waitFor();
  await screenshot('groups');
  await page.getByRole('link', { name: 'billing' }).click();
  await row('markup (0)').waitFor();
  await screenshot('group');
  member.kill();
  await open('groups');
  await page.getByRole('link', { name: MARKUP }).click();
  await click('Reset offsets');
  await submit({ 'Reset to': 'shift', Number: '-500' }, 'Preview');
  await dialog.getByText('28,500').waitFor();
  await screenshot('reset');
  await submit({}, 'Reset 1 offset');
  await dialog.waitFor({ state: 'detached' });
  await row('28,500').getByText('1,501').waitFor();
});

test('schemas are registered and compared, and records are encoded and decoded with them', async () => {
  const schema = (/** @type {object[]} */ ...more) => JSON.stringify({ type: 'record', name: 'User', fields: [{ name: 'id', type: 'long' }, ...more] });
  await open('schemas');
  await see('No schemas');
  await click('Register schema');
  await submit({ Subject: 'users-value', Schema: schema() }, 'Register');
  await click('New version');
  await submit({ Schema: schema({ name: 'email', type: 'string' }) }, 'Register');
  await dialog.getByRole('alert').waitFor();
  await submit({ Schema: schema({ name: 'email', type: 'string', default: '' }) }, 'Register');
  await page.getByRole('insertion').getByText('"email"').waitFor();
  await screenshot('subject');
  await open('schemas');
  await row('users-value').waitFor();
  await screenshot('schemas');
  await click('Register schema');
  await submit({ Subject: 'teams-value', Schema: '"string"', References: 'users-value' }, 'Register');
  await dialog.getByRole('alert').getByText('NAME=SUBJECT:VERSION').waitFor();
  await submit({ References: 'User=users-value:1' }, 'Register');
  await page.getByRole('link', { name: 'User (version 1)' }).waitFor();
  await api('POST', 'topics', { name: 'users' });
  await open('topics/users');
  await click('Produce record');
  await submit({ 'Value format': 'Schema', Value: '{"id": 4242, "email": "ada@example.com"}' }, 'Produce');
  await row('4242').click();
  await dialog.getByText('schema 2').waitFor();
  const found = await api('POST', 'topics/users/search', { filter: { text: '4242' } });
  assert.equal(found.records.length, 1);
});

test('adding a user that exists asks before it replaces the password', async () => {
  /** @type {string[]} */
  const saved = [];
  page.on('request', (request) => request.method() === 'PUT' && saved.push(request.postDataJSON().password));
  await open('access/users');
  await see('No users');
  await click('Add user');
  // The page has not seen this user yet.
  await api('PUT', 'users/alice', { password: 'first' });
  await submit({ Name: 'alice', Password: 'second' }, 'Save');
  const question = page.getByRole('dialog', { name: 'Replace the password of alice' });
  await question.waitFor();
  await screenshot('replace-password');
  // A repeated Enter cancels.
  await page.keyboard.press('Enter');
  await question.waitFor({ state: 'detached' });
  await submit({ Password: 'third' }, 'Save');
  await question.getByRole('button', { name: 'Replace' }).click();
  await see('Saved user alice');
  await page.locator('dialog').first().waitFor({ state: 'detached' });
  await row('alice').getByRole('button', { name: 'Change password' }).click();
  await submit({ Password: 'fourth' }, 'Save');
  await dialog.waitFor({ state: 'detached' });
  assert.deepEqual(saved, ['third', 'fourth']);
});

test('10,000 topics are paged, sorted and filtered by keyboard', async () => {
  const [model] = await api('GET', 'topics');
  const json = Array.from({ length: 10_000 }, (_, index) => ({ ...model, internal: false, compacted: index % 7 === 0, name: `events-${index}`, bytes: index * 77_000 }));
  await page.route('**/api/topics', (route) => route.fulfill({ json }));
  await open('overview');
  await see('Healthy');
  await page.keyboard.type('gt');
  await see('1–50 of 10,000');
  assert.equal(await page.locator('tbody tr').count(), 50);
  await click('Size');
  await row('events-9999').waitFor();
  await screenshot('topics');
  await page.keyboard.type('/events-123');
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('Enter');
  await page.waitForURL('**/#/topics/events-1238');
  await page.unroute('**/api/topics');
});

test('a page keeps its data while the node does not respond', async () => {
  await open('groups');
  await row('billing').waitFor();
  await page.route('**/api/groups', (route) => route.abort());
  await see('may be outdated');
  assert.ok(await row('billing').isVisible());
  await screenshot('outdated');
  await page.unroute('**/api/groups');
  await page.getByText('may be outdated').waitFor({ state: 'hidden' });
});
