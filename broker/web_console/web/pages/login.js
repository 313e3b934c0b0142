// The login form.

import { call, messageOf } from '../api.js';
import { fill, h } from '../dom.js';
import { button, field, input, notice } from '../widgets.js';

/** @param {() => unknown} done */
export function loginPage(done) {
  document.title = 'Log in · Millrace';
  const user = input({ required: true, autocomplete: 'username' });
  const password = input({ required: true, type: 'password', autocomplete: 'current-password' });
  const token = h('textarea', { required: true, rows: 5, spellcheck: false });
  const [fields, problem] = [h('div', 'stack'), h('div', { hidden: true })];
  let usesToken = true;
  const switchMethod = () => {
    usesToken = !usesToken;
    fill(fields, ...(usesToken ? [field('OAuth token', token)] : [field('User', user), field('Password', password)]));
    other.textContent = usesToken ? 'Use a password instead' : 'Use an OAuth token instead';
  };
  const other = button('', switchMethod, 'link');
  switchMethod();
  const form = h('form', 'card stack',
    h('h1', 'brand', h('img', { src: 'icon.svg', alt: '' }), 'Millrace'),
    h('p', 'muted', 'Log in as a user of this cluster.'),
    fields, problem, h('button', 'primary', 'Log in'), other,
  );
  form.onsubmit = (event) => {
    event.preventDefault();
    const credentials = usesToken ? { token: token.value.trim() } : { user: user.value, password: password.value };
    call('POST', 'session', credentials).then(done, (error) => {
      fill(problem, notice(messageOf(error), 'bad'));
      problem.hidden = false;
    });
  };
  return form;
}
