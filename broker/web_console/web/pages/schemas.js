// The subjects of the schema registry, their versions, and the differences between versions.

/** @import { Schema, View } from '../types.js' */
import { call, get, messageOf, path } from '../api.js';
import { confirmRemoval, openDialog } from '../dialog.js';
import { diffLines } from '../diff.js';
import { fill, h } from '../dom.js';
import { indent, isJson, jsonBlock } from '../json.js';
import { live } from '../live.js';
import { Table, numbers } from '../table.js';
import { badge, card, changeButton, emptyState, field, figures, heading, input, link, notice, select } from '../widgets.js';

const LEVELS = ['BACKWARD', 'BACKWARD_TRANSITIVE', 'FORWARD', 'FORWARD_TRANSITIVE', 'FULL', 'FULL_TRANSITIVE', 'NONE'];

/** @param {Schema} schema */
const typeOf = (schema) => schema.schemaType ?? 'AVRO';

/** @param {Schema} schema */
const sourceOf = ({ schema }) => (isJson(schema) ? indent(schema) : schema.trimEnd());

/** @param {View} view */
export function schemasPage(view) {
  /** @type {Table<Schema>} */
  const table = new Table({
    filter: 'Filter subjects',
    key: (schema) => schema.subject,
    empty: () => emptyState('No schemas', 'Register a schema here, or let a serializer register one.'),
    columns: [
      { title: 'Subject', value: (schema) => schema.subject, cell: ({ subject }) => link(path`schemas/${subject}`, subject), kind: 'name' },
      { title: 'Type', value: typeOf, cell: (schema) => badge(typeOf(schema)) },
      numbers('Latest version', (schema) => schema.version),
      numbers('Schema id', (schema) => schema.id, String),
    ],
  });
  view.root.append(heading('Schemas', { actions: [changeButton(view, 'Register schema', () => register(null), 'primary')] }));
  live(view, 'registry/schemas?latestOnly=true&subjectPrefix=:*:', 15_000, [table.element], (/** @type {Schema[]} */ schemas) => table.set(schemas));
}

/** @param {View} view */
export function subjectPage(view) {
  const [subject = ''] = view.path;
  const route = path`registry/subjects/${subject}`;
  const [summary, source] = [figures(), h('div', 'stack')];
  const [shown, base] = [select([]), select([])];
  /** @type {?Schema} */
  let current = null;
  let [level, known] = ['', ''];

  const show = async () => {
    const wanted = [shown.value, base.value].join();
    /** @type {(version: string) => Promise<Schema>} */
    const load = (version) => get(`${route}/versions/${version}`, view.signal);
    /** @type {Promise<{compatibilityLevel: string}>} */
    const config = get(path`registry/config/${subject}?defaultToGlobal=true`, view.signal);
    try {
      const [schema, other, settings] = await Promise.all([load(shown.value), base.value ? load(base.value) : null, config.catch(() => null)]);
      if (wanted !== [shown.value, base.value].join()) return;
      [current, level] = [schema, settings?.compatibilityLevel ?? '–'];
      summary.set([['Version', `${schema.version}`], ['Schema id', `${schema.id}`], ['Type', typeOf(schema)], ['Compatibility', level]]);
      fill(source, other ? diffBlock(other, schema) : sourceBlock(schema), references(schema));
    } catch (error) {
      fill(source, notice(messageOf(error), 'bad'));
    }
  };
  shown.onchange = base.onchange = () => void show();

  const remove = () => confirmRemoval(`Delete subject ${subject}`, 'All its versions are soft-deleted. Existing records can still be decoded.', async () => {
    await call('DELETE', route);
    return `Deleted subject ${subject}.`;
  }, () => (location.hash = '#/schemas'));
  const actions = h('div', { className: 'row', hidden: true },
    changeButton(view, 'Delete subject', remove, 'danger'),
    changeButton(view, 'Set compatibility', () => setCompatibility(subject, level, show)),
    changeButton(view, 'New version', () => register(current, refresh), 'primary'),
  );
  [shown.ariaLabel, base.ariaLabel] = ['Version', 'Compare with'];
  view.root.append(heading(subject, { parent: link('schemas', 'Schemas'), actions: [actions] }));
  const content = [summary.element, card('Schema', [shown, base], source)];
  const refresh = live(view, `${route}/versions`, 10_000, content, (/** @type {number[]} */ versions) => {
    if (known === versions.join()) return;
    [known, actions.hidden] = [versions.join(), false];
    const newestFirst = versions.toReversed().map(String);
    fill(shown, ...newestFirst.map((value) => h('option', { value }, `Version ${value}`)));
    fill(base, h('option', { value: '' }, 'No comparison'), ...newestFirst.map((value) => h('option', { value }, `Changes since version ${value}`)));
    base.value = newestFirst[1] ?? '';
    void show();
  });
}

/** @param {Schema} schema */
const sourceBlock = (schema) => (isJson(schema.schema) ? jsonBlock(schema.schema) : h('pre', 'code', sourceOf(schema)));

/**
 * @param {Schema} before
 * @param {Schema} after
 */
function diffBlock(before, after) {
  const block = h('pre', 'code diff');
  for (const [change, text] of diffLines(sourceOf(before), sourceOf(after))) {
    block.append(h('div', { same: {}, added: { className: 'good', role: 'insertion' }, removed: { className: 'bad', role: 'deletion' } }[change], text));
  }
  return block;
}

/** @param {Schema} schema */
function references({ subject: own, references: all = [] }) {
  const context = /^:\.[^:]+:/.exec(own)?.[0] ?? '';
  /** @param {string} subject */
  const qualified = (subject) => (subject.startsWith(':.') ? subject : context + subject);
  const links = all.map(({ name, subject, version }) => link(path`schemas/${qualified(subject)}`, `${name} (version ${version})`));
  return links.length > 0 && h('div', 'row', h('h3', {}, 'References'), ...links);
}

/**
 * Parses one reference per line, in the syntax of `millrace schema register --reference`.
 * @param {string} text
 */
function parseReferences(text) {
  return text.split('\n').map((line) => line.trim()).filter(Boolean).map((line) => {
    const [, name, subject, version] = /^([^=]+)=(.+):(\d+|latest)$/.exec(line) ?? [];
    if (!version) throw new Error(`Write the reference "${line}" as NAME=SUBJECT:VERSION.`);
    return { name, subject, version: version === 'latest' ? -1 : Number(version) };
  });
}

/**
 * @param {?Schema} previous The version to start from.
 * @param {() => unknown} [done]
 */
function register(previous, done) {
  const subject = input({ required: true, value: previous?.subject ?? '', readOnly: previous !== null, placeholder: 'orders-value' });
  const type = select(['AVRO', 'PROTOBUF', 'JSON'], previous ? typeOf(previous) : undefined);
  const text = h('textarea', { required: true, rows: 16, spellcheck: false, value: previous ? sourceOf(previous) : '' });
  const inherited = (previous?.references ?? []).map((it) => `${it.name}=${it.subject}:${it.version}`).join('\n');
  const referenced = h('textarea', { rows: 2, spellcheck: false, value: inherited, placeholder: 'money.proto=money:1' });
  openDialog({
    title: previous ? 'Register a new version' : 'Register a schema',
    submit: 'Register',
    wide: true,
    body: [h('div', 'editor', field('Subject', subject), field('Type', type)), field('Schema', text), field('References', referenced, 'One NAME=SUBJECT:VERSION per line.')],
    action: async () => {
      const body = { schemaType: type.value, schema: text.value, references: parseReferences(referenced.value) };
      /** @type {{id: number}} */
      const { id } = await call('POST', path`registry/subjects/${subject.value}/versions`, body);
      return `Registered schema ${id}.`;
    },
    done: done ?? (() => (location.hash = path`#/schemas/${subject.value}`)),
  });
}

/**
 * @param {string} subject
 * @param {string} current
 * @param {() => unknown} done
 */
function setCompatibility(subject, current, done) {
  const level = select(LEVELS, current);
  openDialog({
    title: `Set the compatibility of ${subject}`,
    submit: 'Save',
    body: [field('Level', level, 'New versions are checked against this level.')],
    action: async () => {
      await call('PUT', path`registry/config/${subject}`, { compatibility: level.value });
      return `The compatibility is ${level.value}.`;
    },
    done,
  });
}
