// A line chart over time. The legend shows the latest values, or those under the pointer.

/** @import { Point } from './types.js' */
import { fill, h, svg } from './dom.js';
import { clock, zoneName } from './format.js';
import { card, link } from './widgets.js';

const [HEIGHT, LEFT, BOTTOM, TOP] = [150, 70, 20, 6];
const SPAN_MS_MIN = 30_000;

/** @typedef {{label: string, value: (point: Point) => ?number}} Series */
/**
 * @typedef {object} Axis
 * @property {(value: number) => string} format
 * @property {number} scaleMin The top of the axis for an idle cluster.
 * @property {number} [base] The factor between two units of `format`; 1000 by default.
 */

/**
 * The smallest round number that is at least `value`, and whose half is round too.
 * @param {number} value
 * @param {number} base The factor between two units, such as KiB and MiB.
 */
function roundUp(value, base) {
  const unit = base ** Math.floor(Math.log(value) / Math.log(base));
  const power = 10 ** Math.floor(Math.log10(value / unit));
  const step = [1, 2, 3, 4, 6, 8].find((it) => it * power * unit >= value) ?? 10;
  return unit * (step * power >= 1000 ? base : step * power);
}

/**
 * @param {string} title
 * @param {Series[]} series At most two.
 * @param {Axis} axis
 * @param {{route: string, label: string}} [details] A page to link to. A click on a point adds its time to the route.
 */
export function chart(title, series, { format, scaleMin, base = 1000 }, details) {
  const [legend, time] = [h('div', 'row'), h('span', 'muted small')];
  const plot = svg('svg', { class: 'chart', role: 'img', 'aria-label': title });
  /** @type {Point[]} */
  let points = [];
  /** @type {?number} */
  let pointerX = null;
  let chosenTime = 0;

  const draw = () => {
    const [width, first, last] = [plot.clientWidth, points[0], points.at(-1)];
    if (!first || !last || width <= LEFT) return;
    const start = Math.min(first.time, last.time - SPAN_MS_MIN);
    const top = roundUp(Math.max(scaleMin, ...series.flatMap(({ value }) => points.map((point) => value(point) ?? 0))), base);
    const x = (/** @type {number} */ at) => LEFT + ((at - start) / (last.time - start)) * (width - LEFT);
    const y = (/** @type {number} */ value) => TOP + (1 - value / top) * (HEIGHT - BOTTOM - TOP);
    const distance = (/** @type {Point} */ point) => Math.abs(x(point.time) - (pointerX ?? width));
    const chosen = points.reduce((best, point) => (distance(point) < distance(best) ? point : best));
    chosenTime = chosen.time;
    // A narrow chart has no room to name the same zone twice.
    const startLabel = zoneName(start) === zoneName(last.time) ? clock(start).slice(0, 8) : clock(start);
    fill(plot,
      ...[0, top / 2, top].flatMap((level) => [
        svg('line', { x1: LEFT, x2: width, y1: y(level), y2: y(level) }),
        svg('text', { x: LEFT - 8, y: y(level) + 4, 'text-anchor': 'end' }, format(level)),
      ]),
      svg('text', { x: LEFT, y: HEIGHT - 3 }, startLabel),
      svg('text', { x: width, y: HEIGHT - 3, 'text-anchor': 'end' }, clock(last.time)),
      pointerX !== null && svg('line', { class: 'cursor', x1: x(chosen.time), x2: x(chosen.time), y1: TOP, y2: y(0) }),
    );
    fill(legend);
    time.textContent = pointerX === null ? '' : clock(chosen.time);
    series.forEach(({ label, value }, index) => {
      const color = index === 0 ? 'first' : 'second';
      for (const run of runs(points, value)) {
        const line = `M${run.map(([at, level]) => `${x(at)} ${y(level)}`).join('L')}h0`;
        const area = `${line}V${y(0)}H${x(run[0]?.[0] ?? start)}z`;
        plot.append(svg('path', { class: `area ${color}`, d: area }), svg('path', { class: `line ${color}`, d: line }));
      }
      const current = value(chosen);
      legend.append(h('span', `legend ${color}`, `${label} `, h('b', {}, current === null ? '–' : format(current))));
    });
  };

  plot.addEventListener('pointermove', (event) => {
    pointerX = event.clientX - plot.getBoundingClientRect().left;
    draw();
  });
  plot.addEventListener('pointerleave', () => {
    pointerX = null;
    draw();
  });
  plot.addEventListener('click', () => {
    if (details && chosenTime) location.hash = `#/${details.route}/${chosenTime}`;
  });
  const element = card(title, [time, details && link(details.route, details.label)], legend, plot);
  new ResizeObserver(draw).observe(element);
  /** @param {Point[]} history */
  const set = (history) => {
    points = history;
    draw();
  };
  return { element, set };
}

/**
 * The stretches of consecutive points that have a value.
 * @param {Point[]} points
 * @param {Series['value']} value
 */
function runs(points, value) {
  /** @type {[time: number, value: number][][]} */
  const all = [[]];
  for (const point of points) {
    const level = value(point);
    if (level === null) all.push([]);
    else all.at(-1)?.push([point.time, level]);
  }
  return all.filter((run) => run.length > 0);
}
