// Time series charts with one line per node, drawn with uPlot.

import { get } from './api.js';
import { el } from './dom.js';
import { bytes, date, round, took } from './format.js';
import { refresh } from './live.js';

const HEIGHT = 150;
const COLORS = ['#2f7ed8', '#e8830c', '#1b9e77', '#c04fb5', '#d64545', '#8c6d31', '#17a5bd', '#7f7f7f'];
const DASHES = [[], [6, 3], [2, 3]]; // tell nodes apart once the colors repeat
const RANGES = { '15m': 'Last 15 minutes', '1h': 'Last hour', '6h': 'Last 6 hours', '24h': 'Last 24 hours' };
const BINARY_STEPS = Array.from({ length: 50 }, (_, i) => 2 ** i); // round numbers in KiB, MiB and GiB

const CHARTS = [
  { title: 'Keys read per second', field: 'keys_read', format: round },
  { title: 'Keys written per second', field: 'keys_written', format: round },
  { title: 'Errors per second', field: 'errors', format: round },
  { title: 'Fsync latency (p99)', field: 'sync_p99_ns', format: took, least: 1e6 },
  { title: 'Pending writes', field: 'in_flight', format: round, least: 4 },
  { title: 'Disk usage', field: 'disk_bytes', format: bytes, least: 1024, incrs: BINARY_STEPS },
];

let range = '15m'; // survives a visit to another page

function options({ format, least = 1, incrs }, nodes, width, onCursor) {
  const color = (name) => () => getComputedStyle(document.documentElement).getPropertyValue(name);
  const axis = { stroke: color('--faint'), grid: { stroke: color('--line'), width: 1 }, ticks: { show: false } };
  const clock = (seconds, step) => date(seconds * 1000).slice(11, step < 60 ? 19 : 16);
  // The legend shows the values under the cursor, and otherwise the latest ones.
  const value = (plot, v, series, index) => {
    const shown = index == null ? plot.data[series]?.at(-1) : v;
    return shown == null ? 'no data' : format(shown);
  };
  return {
    width, height: HEIGHT, padding: [10, 28, 0, 0],
    cursor: { drag: { x: false, y: false }, y: false },
    hooks: { setCursor: [({ cursor, data }) => onCursor(data[0][cursor.idx])] },
    scales: { y: { range: (plot, min, max) => [0, Math.max(least, (max ?? 0) * 1.1)] } },
    axes: [
      { ...axis, size: 26, space: 80, values: (plot, ticks, i, space, step) => ticks.map((t) => clock(t, step)) },
      { ...axis, size: 66, space: 26, values: (plot, ticks) => ticks.map((t) => (t ? format(t) : '0')), ...(incrs && { incrs }) },
    ],
    series: [{}, ...nodes.map((label, i) => {
      const stroke = COLORS[i % COLORS.length];
      return { label, value, stroke, width: 2, dash: DASHES[Math.floor(i / COLORS.length) % DASHES.length], points: { size: 3, fill: stroke } };
    })],
    legend: { markers: { fill: (plot, i) => COLORS[(i - 1) % COLORS.length] } },
  };
}

// createChart returns a figure and a function that updates it in place, which keeps the cursor and hidden series.
function createChart(chart) {
  const time = el('small', { class: 'faint' });
  const showTime = (seconds) => { time.textContent = seconds ? date(seconds * 1000).slice(11) : ''; };
  const figure = el('figure', {}, el('figcaption', {}, chart.title, time));
  let plot, plotted;
  const resized = new ResizeObserver(() => {
    if (figure.isConnected) plot?.setSize({ width: figure.clientWidth, height: HEIGHT });
  });
  const update = (samples, nodes) => {
    const line = (node) => samples.map((s) => s.nodes.find((n) => n.node === node)?.[chart.field] ?? null); // null is a gap
    const data = [samples.map((s) => Date.parse(s.at) / 1000), ...nodes.map(line)];
    if (plot && plotted === JSON.stringify(nodes)) {
      plot.setData(data);
      return;
    }
    plot?.destroy();
    plot = new uPlot(options(chart, nodes, figure.clientWidth || 360, showTime), data, figure);
    plotted = JSON.stringify(nodes);
    resized.observe(figure);
  };
  return { figure, update, destroy: () => { resized.disconnect(); plot?.destroy(); } };
}

let charts = []; // uPlot listens to the window, so the charts of an earlier visit must be destroyed

// chartParts returns the page parts for the charts: the range selector, and a function that refreshes them.
export function chartParts() {
  for (const chart of charts) chart.destroy();
  const mine = charts = CHARTS.map(createChart);
  const note = el('p', { class: 'faint' });
  const all = el('div', {}, note, el('div', { class: 'charts' }));
  const load = async () => {
    const requested = range;
    const { samples } = await get(`/api/cluster/history?since=${requested}`);
    if (mine !== charts || requested !== range) return all;
    const nodes = [...new Set(samples.flatMap((s) => s.nodes.map((n) => n.node)))].sort();
    note.textContent = samples.length < 2 ? 'Collecting data. The charts appear in a few seconds.' : '';
    if (samples.length < 2) return all;
    if (!all.lastChild.firstChild) all.lastChild.append(...mine.map((chart) => chart.figure));
    for (const chart of mine) chart.update(samples, nodes);
    return all;
  };
  const select = el('select', { 'aria-label': 'Time range', onchange: () => { range = select.value; refresh(); } },
    Object.entries(RANGES).map(([value, label]) => el('option', { value, selected: value === range }, label)));
  return [el('div', { class: 'heading' }, el('h2', {}, 'Load'), select), load];
}
