// Draws a time series with uPlot. This module is loaded when the first graph is shown.
import uPlot from "uplot";

export type Values = (number | null)[];
export interface Line {
  /** The CSS variable with its colour. */
  color: string;
  isPeak: boolean;
}
export interface Drawing {
  since_ms: number;
  until_ms: number;
  at_ms: number[];
  /** The values of each line. */
  series: Values[];
  /** The lowest maximum of the axis, so that noise near zero looks flat. */
  floor: number;
  marks: { at_ms: number; kind: keyof typeof MARK_STYLES }[];
  selected_ms?: number;
}
export interface Plot {
  update: (drawing: Drawing) => void;
  destroy: () => void;
}
interface Options {
  lines: Line[];
  format: (value: number) => string;
  binary?: boolean;
  onCursor: (at_ms: number | undefined) => void;
  onSelect: (at_ms: number) => void;
}

const HEIGHT = 194;
const HOUR_S = 3600;
const DAY_S = 24 * HOUR_S;
const TIME_STEPS_S = [
  ...[1, 2, 5, 10, 15, 30].map((minutes) => minutes * 60),
  ...[1, 2, 3, 6, 12].map((hours) => hours * HOUR_S),
  ...[1, 2, 3, 5, 10, 15].map((days) => days * DAY_S),
];
/** The symbols also differ in shape, for those who cannot tell the colours apart. */
const MARK_STYLES = {
  deployment: { color: "--info-solid", shape: "M0 -4L4 0L0 4L-4 0Z" },
  rollback: { color: "--warn-solid", shape: "M4 -4V4L-4 0Z" },
  problem: { color: "--bad-solid", shape: "M0 -4L4 4H-4Z" },
};
/** A finger that moves farther than this scrolls the page. */
const TAP_PX = 10;
const BINARY_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);

export function createPlot(parent: HTMLElement, options: Options): Plot {
  /** A canvas cannot use variables, so resolve them on each redraw. */
  const color =
    (name: string, alpha = 1) =>
    () => {
      parent.style.color = `var(${name})`;
      return getComputedStyle(parent).color.replace(/\)$/, `, ${alpha})`).replace("rgb(", "rgba(");
    };
  const axis = {
    stroke: color("--muted"),
    font: `11px ${getComputedStyle(parent).fontFamily}`,
    ticks: { show: false },
    grid: { stroke: color("--border"), width: 1 },
  };
  let drawing: Drawing = { since_ms: 0, until_ms: 1, at_ms: [], series: [], floor: 1, marks: [] };

  function drawMarks(plot: uPlot) {
    const { ctx, bbox } = plot;
    const ratio = uPlot.pxRatio;
    const xOf = (at_ms: number) => Math.round(plot.valToPos(at_ms / 1000, "x", true));
    ctx.save();
    // Each kind has its own row, so that a problem does not hide the deployment before it.
    for (const [row, [kind, style]] of Object.entries(MARK_STYLES).entries()) {
      const [solid, faint] = [color(style.color)(), color(style.color, 0.3)()];
      const marks = drawing.marks.filter((mark) => mark.kind === kind);
      for (const x of new Set(marks.map((mark) => xOf(mark.at_ms)))) {
        ctx.fillStyle = faint;
        ctx.fillRect(x, bbox.top, ratio, bbox.height);
        ctx.fillStyle = solid;
        ctx.setTransform(ratio, 0, 0, ratio, x + ratio / 2, bbox.top - (5 + 9 * row) * ratio);
        ctx.fill(new Path2D(style.shape));
        ctx.resetTransform();
      }
    }
    if (drawing.selected_ms !== undefined) {
      ctx.fillStyle = color("--text")();
      ctx.fillRect(xOf(drawing.selected_ms) - ratio, bbox.top, 2 * ratio, bbox.height);
    }
    ctx.restore();
  }

  const timeAt = (plot: uPlot, left: number) => Math.round(plot.posToVal(left, "x") * 1000);
  const plot = new uPlot(
    {
      width: parent.clientWidth,
      height: HEIGHT,
      padding: [28, 18, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false }, points: { show: false }, sync: { key: "graphs" } },
      scales: {
        x: { range: () => [drawing.since_ms / 1000, drawing.until_ms / 1000] },
        y: { range: (_, _min, max) => [0, Math.max((max ?? 0) * 1.15, drawing.floor)] },
      },
      axes: [
        {
          ...axis,
          size: 28,
          space: 56,
          incrs: TIME_STEPS_S,
          grid: { show: false },
          values: (_, ticks) => ticks.map(tickLabel),
        },
        {
          ...axis,
          size: 66,
          space: 34,
          incrs: options.binary ? BINARY_STEPS : undefined,
          values: (_, ticks) => ticks.map(options.format),
        },
      ],
      series: [
        {},
        ...options.lines.map((line, index) => ({
          stroke: color(line.color, line.isPeak ? 0.5 : 1),
          fill: index ? undefined : color(line.color, 0.12),
          width: line.isPeak ? 1 : 1.5,
          points: { show: false, filter: isolatedPoints, fill: color(line.color), size: 5 },
        })),
      ],
      hooks: {
        draw: [drawMarks],
        setCursor: [
          (plot) => {
            const left = plot.cursor.left ?? -1;
            options.onCursor(left < 0 ? undefined : timeAt(plot, left));
          },
        ],
      },
    },
    [[], ...options.lines.map(() => [])],
    parent,
  );
  // uPlot swallows some clicks, and pointer events are the same for a mouse and a finger.
  let pressedX = 0;
  plot.over.addEventListener("pointerdown", (event) => {
    pressedX = event.clientX;
  });
  plot.over.addEventListener("pointerup", (event) => {
    if (event.button !== 0 || Math.abs(event.clientX - pressedX) > TAP_PX) return;
    options.onSelect(timeAt(plot, event.clientX - plot.over.getBoundingClientRect().left));
  });
  const resizes = new ResizeObserver(() =>
    plot.setSize({ width: parent.clientWidth, height: HEIGHT }),
  );
  resizes.observe(parent);
  const redraw = () => plot.redraw(true, true);
  const themes = new MutationObserver(redraw);
  themes.observe(document.documentElement, { attributeFilter: ["data-theme"] });
  const scheme = matchMedia("(prefers-color-scheme: dark)");
  scheme.addEventListener("change", redraw);
  return {
    update(next) {
      drawing = next;
      plot.setData([next.at_ms.map((ms) => ms / 1000), ...next.series]);
    },
    destroy() {
      resizes.disconnect();
      themes.disconnect();
      scheme.removeEventListener("change", redraw);
      plot.destroy();
    },
  };
}

/** Midnight is labelled with its date. */
function tickLabel(at_s: number): string {
  const date = new Date(at_s * 1000);
  const time = date.toTimeString().slice(0, 5);
  if (time !== "00:00") return time;
  return date.toLocaleDateString("en-US", { month: "short", day: "numeric" });
}

/** A value between two gaps has no line, so it is drawn as a point. */
function isolatedPoints(plot: uPlot, series: number): number[] {
  const values = plot.data[series] ?? [];
  const has = (index: number) => values[index] != null;
  return Array.from(values, (_, index) => index).filter(
    (i) => has(i) && !has(i - 1) && !has(i + 1),
  );
}
