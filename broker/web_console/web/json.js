// Indents and colors JSON token by token. Parsing it would round 64-bit numbers and drop duplicate keys.

import { h } from './dom.js';

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;
/** Deeper levels are not indented further, so that the output stays linear in the input. */
const INDENT_LEVELS_MAX = 24;
/** Longer text is not colored; it would take an element per token. */
const COLORED_CHARS_MAX = 100_000;

/** @param {string} text */
export function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** @param {string} json Valid JSON. */
export function indent(json) {
  let [out, depth] = ['', 0];
  const newline = () => `\n${'  '.repeat(Math.min(depth, INDENT_LEVELS_MAX))}`;
  for (const [token] of json.matchAll(TOKEN)) {
    if (token === '}' || token === ']') {
      depth--;
      out += newline();
    }
    out += token === ':' ? ': ' : token;
    if (token === '{' || token === '[') depth++;
    if (token === '{' || token === '[' || token === ',') out += newline();
  }
  return out;
}

/** @param {string} json Valid JSON. */
export function jsonBlock(json) {
  const text = indent(json);
  if (text.length > COLORED_CHARS_MAX) return h('pre', 'code', text);
  const block = h('pre', 'code');
  let end = 0;
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    if ('{}[],:'.includes(token.charAt(0))) continue;
    const kind = !token.startsWith('"') ? 'literal' : text[index + token.length] === ':' ? 'key' : 'string';
    block.append(text.slice(end, index), h('span', `json-${kind}`, token));
    end = index + token.length;
  }
  block.append(text.slice(end));
  return block;
}
