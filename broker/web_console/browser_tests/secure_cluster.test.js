// Logins, access control, the overview and a drain, on three nodes with TLS and ACLs.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { start } from './fixture.js';

/** A client port below the ephemeral range, such that the ports of three nodes are free. */
async function freePorts() {
  for (let first = 20_000 + (process.pid % 900) * 10; ; first += 3) {
    const servers = [0, 1, 2, 1000, 1001, 1002].map((distance) => createServer().listen(first + distance, '127.0.0.1'));
    const results = await Promise.allSettled(servers.map((server) => once(server, 'listening')));
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
    if (results.every(({ status }) => status === 'fulfilled')) return first;
  }
}

const { page, dialog, output, open, click, see, row, submit, api, screenshot } = await start([
  ...['--secure', '--nodes', '3', '--shards', '2', '--port', String(await freePorts())],
  ...['--set', 'millrace.console.listen=127.0.0.1:0', '--set', 'millrace.registry.listen='],
]);
const [, admin = '', secret = ''] = /username="(.+)" password="(.+)"/.exec(output) ?? [];

/**
 * @param {string} user
 * @param {string} password
 */
async function logIn(user, password) {
  await page.getByLabel('User', { exact: true }).fill(user);
  await page.getByLabel('Password', { exact: true }).fill(password);
  await page.keyboard.press('Enter');
}

test('after a login the overview shows every node and shard', async () => {
  await open('overview');
  await logIn(admin, 'wrong');
  await see('invalid credentials');
  await screenshot('login');
  await logIn(admin, secret);
  await see('3 of 3');
  await page.getByText('Shard 1').nth(2).waitFor();
  await page.getByRole('img', { name: 'Throughput' }).locator('.line').first().waitFor({ state: 'attached' });
  await screenshot('overview');
});

test('a node is drained after a preview, with progress', async () => {
  await api('POST', 'topics', { name: 'orders', partitions: 3, replication: 1 });
  for (const partition of [0, 1, 2]) await api('POST', 'topics/orders/records', { partition, value: { text: 'an order' } });
  await open('reassignments');
  await row(/^3/).getByRole('button', { name: 'Drain' }).click();
  await dialog.getByText('orders').first().waitFor();
  await screenshot('drain');
  await dialog.getByRole('button', { name: /^Move/ }).click();
  await row(/^3/).getByText('No replicas').waitFor();
  await see('No reassignments');

  // A real copy of three records is too short to watch.
  const state = await api('GET', 'reassignments');
  const partitions = [{ topic: 'orders', partition: 0, replicas: [1], adding: [3], removing: [1], bytes: 8e6, copiedBytes: 2e6 }];
  await page.route('**/api/reassignments', (route) => route.fulfill({ json: { ...state, total: 4, partitions } }));
  await see('3 of 4 partitions moved');
  await see('1.91 MiB of 7.63 MiB');
  await screenshot('reassignments');
  await page.unroute('**/api/reassignments');
});

test('a user, a role, an ACL and a quota are added, and apply to that user', async () => {
  await api('POST', 'topics', { name: 'secret' });
  await open('access/users');
  await click('Add user');
  await submit({ Name: 'bob', Password: 'builder' }, 'Save');
  await row('bob').waitFor();
  await screenshot('users');
  await open('access/roles');
  await click('Add member');
  await submit({ Role: 'readers', Member: 'User:bob' }, 'Add');
  await row('User:bob').waitFor();
  await screenshot('roles');
  await open('access/quotas');
  await click('Add quota');
  await screenshot('add-quota');
  await submit({ User: 'User:bob', 'Fetch (bytes/s)': '5MiB' }, 'Save');
  await row('user=bob').getByText('5 MiB/s').waitFor();
  await screenshot('quotas');
  await open('access/acls');
  await click('Add ACLs');
  await dialog.getByLabel('Read', { exact: true }).check();
  await screenshot('add-acl');
  await submit({ Principal: 'Role:readers', 'Resource name': 'ord', Pattern: 'Prefixed' }, 'Add');
  await row('Role:readers').waitFor();
  await screenshot('acls');

  await click('Log out');
  await logIn('bob', 'builder');
  await row('orders').waitFor();
  assert.equal(await page.getByRole('link', { name: 'Access' }).count(), 0);
  assert.equal(await row('secret').count(), 0);
  await page.getByRole('link', { name: 'orders' }).click();
  await row('an order').nth(2).waitFor();
  await click('Delete topic');
  await submit({ 'Type the name to confirm': 'orders' }, 'Delete');
  await dialog.getByText('TOPIC_AUTHORIZATION_FAILED').waitFor();
});
