// The dialog that saves the results of a search as a file.
//
// It pages through the same API as the record browser, so ACLs, masks and the search rate apply.

/** @import { RecordPage } from '../types.js' */
/** @import { Query } from './record_query.js' */
import { call, path } from '../api.js';
import { openDialog } from '../dialog.js';
import { fill, h } from '../dom.js';
import { bytes, count, plural } from '../format.js';
import { FORMATS, isMasked, isTruncated } from '../record_formats.js';
import { checkbox, field, input, notice, progress, select } from '../widgets.js';
import { unparsedText } from './record_query.js';
import { save } from './record_view.js';

/** The file is built in the browser's memory. */
const [RECORDS_MAX, BYTES_MAX] = [100_000, 100 * 1024 ** 2];
const PAGE_RECORDS = 500;

/** @typedef {{partition: number, offset: number, time: number, line: Uint8Array<ArrayBuffer>, truncated: boolean, masked: boolean, undecoded: boolean}} Row */

/**
 * Oldest first, but each partition in the order of its offsets even if its timestamps jump.
 * @param {Row[]} rows
 */
function inLogOrder(rows) {
  const sorted = rows.toSorted((a, b) => a.partition - b.partition || a.offset - b.offset);
  sorted.forEach((row, index) => {
    const previous = sorted[index - 1];
    if (previous?.partition === row.partition) row.time = Math.max(row.time, previous.time);
  });
  return sorted.sort((a, b) => a.time - b.time);
}

/**
 * The node decodes only so much per page, so a page that exceeds that is read again with fewer records.
 * @param {string} topic
 * @param {Query} query
 * @param {boolean} decodes
 * @param {AbortSignal} signal
 */
function pageReader(topic, query, decodes, signal) {
  let limit = PAGE_RECORDS;
  return async (/** @type {unknown} */ cursor) => {
    for (;;) {
      /** @type {RecordPage} */
      const page = await call('POST', path`topics/${topic}/search`, { ...query, cursor, limit, bulk: true, unordered: true }, signal);
      const { records } = page;
      if (!decodes || records.length < 2 || !records.some(({ key, value }) => key?.undecoded ?? value?.undecoded)) return page;
      limit = Math.floor(records.length / 2);
    }
  };
}

/**
 * The rows that come first in a search, as many as the limits allow. They arrive in any order.
 * @param {number} recordsMax
 * @param {boolean} isNewestFirst
 */
function firstRows(recordsMax, isNewestFirst) {
  /** @type {Row[]} */
  const rows = [];
  const rank = (/** @type {number} */ time) => (isNewestFirst ? -time : time);
  // `cutoff` is the rank of the first row that did not fit.
  let [size, cutoff, gap] = [0, Infinity, ''];
  const isOver = () => rows.length > recordsMax || size > BYTES_MAX;
  return {
    rows,
    gap: () => gap,
    /** @param {Row[]} more */
    add(more) {
      for (const row of more.filter(({ time }) => rank(time) < cutoff)) {
        rows.push(row);
        size += row.line.length;
      }
      if (isOver()) rows.sort((a, b) => rank(a.time) - rank(b.time));
      while (isOver()) {
        gap = `More records match than the limit of ${size > BYTES_MAX ? bytes(BYTES_MAX) : plural(recordsMax, 'record')}. Narrow the search.`;
        const { time, line } = /** @type {Row} */ (rows.pop());
        [size, cutoff] = [size - line.length, rank(time)];
      }
    },
    /** @param {?number} reached The time up to which every partition has been read. */
    isFinal: (reached) => reached !== null && rank(reached) >= cutoff,
  };
}

/**
 * Reads until the search ends or the limits exclude all further records. `gaps` says what the rows lack.
 * @param {(cursor: unknown) => Promise<RecordPage>} readPage
 * @param {(record: RecordPage['records'][number]) => string} format
 * @param {ReturnType<typeof firstRows>} kept
 * @param {(found: number, scanned: number, remaining: number) => void} report
 */
async function collect(readPage, format, kept, report) {
  const [{ rows }, encoder] = [kept, new TextEncoder()];
  let [scanned, unparsed, blocked, open] = [0, 0, '', ''];
  /** @type {?RecordPage} */
  let page = null;
  do {
    page = await readPage(page?.cursor ?? null);
    const { records, cursor, unavailable, openTransactions } = page;
    kept.add(records.map((record) => ({
      partition: record.partition,
      offset: record.offset,
      time: record.timestamp,
      line: encoder.encode(format(record)),
      truncated: isTruncated(record),
      masked: isMasked(record),
      undecoded: [record.key, record.value].some((part) => part?.schemaError ?? part?.undecoded),
    })));
    if (cursor?.every(([partition]) => unavailable.includes(partition))) blocked = `Partitions without a leader cannot be read: ${unavailable.join(', ')}.`;
    if (openTransactions.length > 0) open = `These partitions end at a transaction that is still open: ${openTransactions.join(', ')}.`;
    scanned += page.scanned;
    unparsed += page.unparsed;
    report(rows.length, scanned, page.remaining);
  } while (page.cursor && !blocked && !kept.isFinal(page.reached));
  const total = (/** @type {'truncated' | 'masked' | 'undecoded'} */ flag) => rows.filter((row) => row[flag]).length;
  const truncated = total('truncated');
  const cut = truncated > 0 ? `${plural(truncated, 'record')} too large for the console ${truncated === 1 ? 'is' : 'are'} cut, and marked as truncated.` : '';
  return { rows, masked: total('masked'), undecoded: total('undecoded'), gaps: [kept.gap(), blocked, open, cut, unparsedText(unparsed)].filter(Boolean) };
}

/**
 * @param {string} topic
 * @param {Query} query
 */
export function exportRecords(topic, query) {
  const format = select(Object.keys(FORMATS));
  const limit = input({ type: 'number', required: true, min: '1', max: String(RECORDS_MAX), value: String(RECORDS_MAX) });
  const decode = checkbox('Decode keys and values that have a schema', true);
  // In a file, nothing tells an aborted record from an ordinary one.
  const uncommitted = checkbox('Include the records of aborted and open transactions');
  const status = h('div', { className: 'row', hidden: true });
  const closed = new AbortController();

  const run = async () => {
    const { extension, mediaType, head, line } = FORMATS[/** @type {keyof typeof FORMATS} */ (format.value)];
    const decodes = decode.box.checked;
    /** @type {Parameters<typeof collect>[3]} */
    const report = (found, scanned, remaining) => fill(status, progress(scanned, scanned + remaining || 1), `${count(found)} found`);
    report(0, 0, 0);
    status.hidden = false;
    const { rows, masked, undecoded, gaps } = await collect(
      pageReader(topic, { ...query, committedOnly: !uncommitted.box.checked }, decodes, closed.signal),
      (record) => line(topic, record, decodes),
      firstRows(limit.valueAsNumber, query.from === 'newest'),
      report,
    ).finally(() => (status.hidden = true));
    const name = `${topic}${gaps.length > 0 ? '-incomplete' : ''}.${extension}`;
    save(new Blob([head, ...inLogOrder(rows).map((row) => row.line)], { type: mediaType }), name);
    const remarks = [masked > 0 && `${count(masked)} with masked fields`, decodes && undecoded > 0 && `${count(undecoded)} not decodable and saved as stored`].filter(Boolean);
    const saved = `Exported ${plural(rows.length, 'record')}${remarks.length > 0 ? `, ${remarks.join(', ')},` : ''} to ${name}.`;
    if (gaps.length === 0) return saved;
    fill(status, notice(['The export is incomplete.', ...gaps, saved].join(' '), 'warn'));
    status.hidden = false;
    return undefined;
  };
  const { form } = openDialog({
    title: `Export records of ${topic}`,
    submit: 'Export',
    body: [
      h('p', {}, `Saves the results of the whole search, sorted by time. It stops after ${plural(RECORDS_MAX, 'record')} or ${bytes(BYTES_MAX)}.`),
      h('div', 'fields', field('Format', format), field('Records at most', limit)),
      decode.element,
      !query.committedOnly && uncommitted.element,
      h('p', 'muted small', 'Binary data is base64. In CSV, an apostrophe precedes text that a spreadsheet would take for a formula, number or date.'),
      status,
    ],
    action: run,
  });
  form.closest('dialog')?.addEventListener('close', () => closed.abort());
}
