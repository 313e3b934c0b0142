// A line diff by longest common subsequence.

/** Bounds time and memory. Beyond it, the changed middle is shown as replaced. */
const CELLS_MAX = 8_000_000;

/** @typedef {[change: 'same' | 'removed' | 'added', text: string]} DiffLine */

/**
 * Lines that differ only in a trailing comma are the same, so appending to a list changes one item.
 * @param {string} before
 * @param {string} after
 * @returns {DiffLine[]}
 */
export function diffLines(before, after) {
  const [old, now] = [before.split('\n'), after.split('\n')];
  const [a, b] = [old.map((line) => line.replace(/,$/, '')), now.map((line) => line.replace(/,$/, ''))];
  let [start, endA, endB] = [0, a.length, b.length];
  while (start < endA && start < endB && a[start] === b[start]) start++;
  while (endA > start && endB > start && a[endA - 1] === b[endB - 1]) [endA, endB] = [endA - 1, endB - 1];

  const width = endB - start + 1;
  const cells = (endA - start + 1) * width;
  const lengths = new Uint16Array(cells <= CELLS_MAX ? cells : 0);
  const common = (/** @type {number} */ i, /** @type {number} */ j) => lengths[(i - start) * width + j - start] ?? 0;
  for (let i = endA - 1; i >= start && lengths.length > 0; i--) {
    for (let j = endB - 1; j >= start; j--) {
      const length = a[i] === b[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
      lengths[(i - start) * width + j - start] = length;
    }
  }

  /** @type {DiffLine[]} */
  const lines = now.slice(0, start).map((text) => ['same', text]);
  for (let [i, j] = [start, start]; i < endA || j < endB; ) {
    if (i < endA && j < endB && a[i] === b[j]) {
      lines.push(['same', now[j++] ?? '']);
      i++;
    } else if (j === endB || (i < endA && common(i + 1, j) >= common(i, j + 1))) {
      lines.push(['removed', old[i++] ?? '']);
    } else {
      lines.push(['added', now[j++] ?? '']);
    }
  }
  for (const text of now.slice(endB)) lines.push(['same', text]);
  return lines;
}
