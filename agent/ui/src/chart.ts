// Draws one graph with uPlot. The browser loads this module when it first shows a graph.
import uPlot from "uplot";

export interface ChartData {
  /** In Unix seconds. */
  times: number[];
  /** A value of null is a gap. */
  lines: { values: (number | null)[]; colour: string }[];
  marks: { time: number; label: string }[];
  /** The values are bytes. */
  binary: boolean;
  format: (value: number) => string;
}

export interface Pointer {
  /** Both get the index of a time. */
  hover: (index: number | null) => void;
  click: (index: number) => void;
}

const HEIGHT = 150;
const FONT = "12px system-ui, sans-serif";
const BINARY_STEPS = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);

/** A canvas does not know the variables of the style sheet. */
function resolve(place: HTMLElement, variable: string): string {
  place.style.color = `var(${variable})`;
  return getComputedStyle(place).color;
}

function drawMarks({ ctx, bbox }: uPlot, marks: { x: number; label: string }[], colour: string): void {
  ctx.save();
  Object.assign(ctx, { strokeStyle: colour, fillStyle: colour, lineWidth: uPlot.pxRatio, textAlign: "center", textBaseline: "bottom", font: `${11 * uPlot.pxRatio}px system-ui, sans-serif` });
  ctx.setLineDash([3 * uPlot.pxRatio, 3 * uPlot.pxRatio]);
  let labelled = Infinity;
  // Of labels that would overlap, the newest is drawn.
  for (const { x, label } of marks.sort((one, other) => other.x - one.x)) {
    ctx.beginPath();
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
    if (labelled - x < 18 * uPlot.pxRatio) continue;
    ctx.fillText(label, x, bbox.top - 2);
    labelled = x;
  }
  ctx.restore();
}

function timeLabels(_plot: uPlot, times: number[], _axis: number, _space: number, step: number): string[] {
  const format: Intl.DateTimeFormatOptions = step >= 86_400 ? { weekday: "short" } : { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
  return times.map((time) => new Date(time * 1000).toLocaleString(undefined, format));
}

/** Returns a function that removes the graph. */
export function draw(place: HTMLElement, { times, lines, marks, binary, format }: ChartData, pointer: Pointer): () => void {
  const colour = (variable: string) => () => resolve(place, variable);
  const axis = { stroke: colour("--dim"), font: FONT, ticks: { show: false } };
  // A value between two gaps has no line.
  const lone = (values: (number | null)[]) => values.flatMap((value, index) => (value !== null && (values[index - 1] ?? null) === null && (values[index + 1] ?? null) === null ? [index] : []));
  const options: uPlot.Options = {
    width: place.clientWidth,
    height: HEIGHT,
    padding: [16, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: false, y: false, click: () => {} } },
    scales: { y: { range: (_plot, _least, most) => [0, most * 1.1 || 1] } },
    axes: [
      { ...axis, size: 24, space: 64, grid: { show: false }, incrs: [60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200, 86_400, 172_800], values: timeLabels },
      { ...axis, size: 64, space: 28, grid: { stroke: colour("--line"), width: 1 }, ...(binary && { incrs: BINARY_STEPS }), values: (_plot, values) => values.map(format) },
    ],
    series: [{}, ...lines.map((line) => ({ stroke: colour(line.colour), width: 1.5, points: { show: false, size: 4, fill: colour(line.colour), filter: () => lone(line.values) } }))],
    hooks: {
      setCursor: [({ cursor }) => pointer.hover(cursor.idx ?? null)],
      draw: [(plot) => drawMarks(plot, marks.map(({ time, label }) => ({ x: Math.min(plot.valToPos(time, "x", true), plot.bbox.left + plot.bbox.width), label })), resolve(place, "--dim"))],
    },
  };
  const plot = new uPlot(options, [times, ...lines.map(({ values }) => values)], place);
  plot.over.addEventListener("click", ({ clientX }) => pointer.click(plot.posToIdx(clientX - plot.over.getBoundingClientRect().left)));
  const resizes = new ResizeObserver(() => plot.setSize({ width: place.clientWidth, height: HEIGHT }));
  resizes.observe(place);
  const [scheme, redraw] = [matchMedia("(prefers-color-scheme: dark)"), () => plot.redraw(false, true)];
  scheme.addEventListener("change", redraw);
  return () => {
    scheme.removeEventListener("change", redraw);
    resizes.disconnect();
    plot.destroy();
  };
}
