// Draws a time series with uPlot. This module is loaded when the first graph is shown.
import uPlot from "uplot";

export type Values = (number | null)[];
export interface Plot {
  update: (times_s: number[], series: Values[]) => void;
  destroy: () => void;
}
interface Options {
  /** The CSS variable with the colour of each series. */
  colors: string[];
  format: (value: number) => string;
  /** The lowest maximum of the axis, so that noise near zero looks flat. */
  floor: number;
  binary?: boolean;
  onCursor: (index: number | undefined) => void;
}

const HEIGHT = 180;
const SPAN_MIN_S = 300;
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
  const plot = new uPlot(
    {
      width: parent.clientWidth,
      height: HEIGHT,
      padding: [10, 18, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false }, sync: { key: "graphs" } },
      scales: {
        x: { range: (_, min, max) => [Math.min(min, max - SPAN_MIN_S), max] },
        y: { range: (_, _min, max) => [0, Math.max((max ?? 0) * 1.15, options.floor)] },
      },
      axes: [
        {
          ...axis,
          size: 28,
          space: 70,
          incrs: [60, 120, 300, 600, 900, 1800],
          grid: { show: false },
          values: (_, ticks) => ticks.map((s) => new Date(s * 1000).toTimeString().slice(0, 5)),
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
        ...options.colors.map((name, index) => ({
          stroke: color(name),
          fill: index ? undefined : color(name, 0.12),
          width: 2,
          points: { show: false, filter: isolatedPoints, fill: color(name), size: 5 },
        })),
      ],
      hooks: { setCursor: [({ cursor }) => options.onCursor(cursor.idx ?? undefined)] },
    },
    [[], ...options.colors.map(() => [])],
    parent,
  );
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
    update: (times_s, series) => plot.setData([times_s, ...series]),
    destroy() {
      resizes.disconnect();
      themes.disconnect();
      scheme.removeEventListener("change", redraw);
      plot.destroy();
    },
  };
}

/** A value between two gaps has no line, so it is drawn as a point. */
function isolatedPoints(plot: uPlot, series: number): number[] {
  const values = plot.data[series] ?? [];
  const has = (index: number) => values[index] != null;
  return Array.from(values, (_, index) => index).filter(
    (i) => has(i) && !has(i - 1) && !has(i + 1),
  );
}
