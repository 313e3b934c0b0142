// Splits a FIX message (the tag=value encoding) into its fields.

import { DATA_TAGS, TAGS, VALUES } from './fix_dictionary.js';

const SOH = '\x01';
/** BeginString and the separator: SOH on the wire, and often a bar in copies from logs. */
// eslint-disable-next-line no-control-regex -- SOH is the separator
const BEGIN = /^8=FIXT?\.[\w.]{1,12}([\x01|])/;
const FIELDS_MAX = 2000;

/**
 * @typedef {object} FixField
 * @property {string} tag Empty for text that is not a field.
 * @property {string} value
 * @property {string} [name] Of a standard tag.
 * @property {string} [meaning] Of an enumerated value.
 */

/** @param {string} start At least the first field of the data. */
export const isFix = (start) => BEGIN.test(start);

/**
 * Replaces each control character with a visible one, so positions in the text stay the same.
 * @param {string} text
 */
// eslint-disable-next-line no-control-regex -- these are replaced
const withControlPictures = (text) => text.replace(/[\0-\x1f]/g, (char) => String.fromCharCode(0x2400 + char.charCodeAt(0)));

/**
 * A message on one line, with bars between its fields.
 * @param {string} text
 */
export const fixLine = (text) => withControlPictures(text.replaceAll(SOH, '|'));

/**
 * FIX text is Latin-1, but many engines send UTF-8.
 * @param {Uint8Array} data
 */
export function decodeFix(data) {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(data);
  } catch {
    return new TextDecoder('latin1').decode(data);
  }
}

/**
 * The fields of one or more messages in their order, and the number of bytes after the last one shown.
 * @param {Uint8Array} data
 */
export function parseFix(data) {
  // One character per byte, because the lengths of data fields count bytes.
  const raw = new TextDecoder('latin1').decode(data).replace(/[\r\n]+$/, '');
  const separator = BEGIN.exec(raw)?.[1] ?? SOH;
  const tagAt = /[\r\n]*(\d{1,9})=/y;
  /** @type {FixField[]} */
  const fields = [];
  let at = 0;
  while (at < raw.length && fields.length < FIELDS_MAX) {
    tagAt.lastIndex = at;
    const [prefix = '', tag = ''] = tagAt.exec(raw) ?? [];
    const start = at + prefix.length;
    const counted = start + dataLength(tag, fields.at(-1));
    const found = raw[counted] === separator ? counted : raw.indexOf(separator, start);
    const end = found < 0 ? raw.length : found;
    const value = withControlPictures(decodeFix(data.subarray(start, end)));
    fields.push({ tag, value, name: TAGS.get(tag), meaning: VALUES.get(tag)?.get(value) });
    at = end + 1;
  }
  return { fields, bytesLeft: Math.max(0, raw.length - at) };
}

/**
 * A data field may contain separators, so the field before it gives its length. Zero for any other field.
 * @param {string} tag
 * @param {FixField} [previous]
 */
function dataLength(tag, previous) {
  return previous && DATA_TAGS.get(previous.tag) === tag && /^\d+$/.test(previous.value) ? Number(previous.value) : 0;
}
