// The dialog that produces one record.

import { call, path } from '../api.js';
import { openDialog } from '../dialog.js';
import { h } from '../dom.js';
import { isJson } from '../json.js';
import { field, input, select } from '../widgets.js';
import { parsePairs } from './topics.js';

/**
 * The editor of a key or value.
 * @param {string} label
 * @param {string} subject The usual subject of its schema.
 * @param {number} rows
 */
function contentEditor(label, subject, rows) {
  const text = h('textarea', { rows, spellcheck: false });
  const format = select(['Text', 'JSON', 'Hex', 'Schema', 'Null']);
  const subjectInput = input({ value: subject });
  const subjectField = field(`${label} subject`, subjectInput);
  format.onchange = () => {
    text.disabled = format.value === 'Null';
    subjectField.hidden = format.value !== 'Schema';
  };
  subjectField.hidden = true;
  const content = () => {
    if (format.value === 'Null') return null;
    if (format.value === 'Text') return { text: text.value };
    if (format.value === 'Hex') {
      const digits = text.value.replace(/\s/g, '');
      if (/[^0-9a-f]/i.test(digits) || digits.length % 2) throw new Error(`${label}: write pairs of hex digits.`);
      return { base64: btoa(digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)))) };
    }
    if (!isJson(text.value)) throw new Error(`${label}: this is not valid JSON.`);
    return format.value === 'JSON' ? { text: text.value } : { schema: { subject: subjectInput.value, json: text.value } };
  };
  const element = h('div', 'editor', field(label, text), h('div', 'stack', field(`${label} format`, format), subjectField));
  return { element, content, text };
}

/**
 * @param {string} topic
 * @param {number} partitionCount
 * @param {() => unknown} done
 */
export function produceRecord(topic, partitionCount, done) {
  const [key, value] = [contentEditor('Key', `${topic}-key`, 2), contentEditor('Value', `${topic}-value`, 8)];
  key.text.placeholder = 'No key';
  const partition = input({ type: 'number', min: '0', max: String(partitionCount - 1), placeholder: 'By key' });
  const headers = h('textarea', { rows: 2, spellcheck: false, placeholder: 'One name=value per line' });
  openDialog({
    title: `Produce a record to ${topic}`,
    submit: 'Produce',
    wide: true,
    body: [key.element, value.element, h('div', 'editor', field('Headers', headers), field('Partition', partition))],
    action: async () => {
      await call('POST', path`topics/${topic}/records`, {
        partition: partition.value ? partition.valueAsNumber : null,
        key: key.text.value ? key.content() : null,
        value: value.content(),
        headers: parsePairs(headers.value).map(([name, text]) => ({ name, value: { text } })),
      });
      return 'Produced the record.';
    },
    done,
  });
}
