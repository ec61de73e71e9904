// One graph with its readings. As a slider, it selects a time with the keyboard.
import { useEffect, useRef, useState } from "preact/hooks";
import type { Plot, Values } from "./plot";

export interface History {
  since_ms: number;
  until_ms: number;
  step_ms: number;
  at_ms: number[];
  /** The means, by field. */
  values: Record<string, Values | undefined>;
  /** Empty if each value is a single sample. */
  peaks: Record<string, Values | undefined>;
  warnings: string[];
}
export interface Mark {
  at_ms: number;
  kind: "deployment" | "rollback" | "problem";
  text: string;
  /** The ID of its event, or "". */
  event: string;
}
export interface Graph {
  title: string;
  series: [field: string, label: string, color: string][];
  format: (value: number) => string;
  /** The lowest maximum of the axis. */
  floor: number;
  /** The field with the capacity, which the axis reaches up to. */
  total?: string;
  binary?: boolean;
}
interface Props {
  graph: Graph;
  history: History;
  marks: Mark[];
  selected?: number;
  onSelect: (at_ms?: number) => void;
}

const STEPS_BY_KEY: Record<string, number | undefined> = {
  ArrowLeft: -1,
  ArrowDown: -1,
  ArrowRight: 1,
  ArrowUp: 1,
  PageDown: -12,
  PageUp: 12,
  Home: -Infinity,
  End: Infinity,
};

export function timeText(at_ms: number, { seconds = true } = {}): string {
  const date = new Date(at_ms);
  const day = date.toLocaleDateString("en-US", {
    weekday: "short",
    month: "short",
    day: "numeric",
  });
  return `${day}, ${date.toTimeString().slice(0, seconds ? 8 : 5)}`;
}

/** Returns the position of the values that cover a time, or -1. */
function positionAt(history: History, at_ms: number): number {
  const position = history.at_ms.filter((start) => start <= at_ms).length - 1;
  const isRecent = at_ms - (history.at_ms[position] ?? 0) < 2 * history.step_ms;
  return isRecent ? position : -1;
}

const highest = (values: Values) => {
  const known = values.filter((value) => value !== null);
  return known.length ? Math.max(...known) : null;
};

export function Chart({ graph, history, marks, selected, onSelect }: Props) {
  const parent = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<Plot>();
  const [cursor, setCursor] = useState<number>();
  const columnsOf = (columns: History["values"]) =>
    graph.series.map(([field]) => columns[field] ?? history.at_ms.map(() => null));
  const [means, peaks] = [columnsOf(history.values), columnsOf(history.peaks)];
  const totals = history.values[graph.total ?? ""];

  useEffect(() => {
    let created: Plot | undefined;
    import("./plot").then(({ createPlot }) => {
      if (!parent.current) return;
      const lines = [false, true].flatMap((isPeak) =>
        graph.series.map(([, , color]) => ({ color, isPeak })),
      );
      created = createPlot(parent.current, { ...graph, lines, onCursor: setCursor, onSelect });
      setPlot(created);
    });
    return () => created?.destroy();
  }, []);
  useEffect(() => {
    const floor = highest(totals ?? []) ?? graph.floor;
    plot?.update({ ...history, series: [...means, ...peaks], floor, marks, selected_ms: selected });
  }, [plot, history, marks, selected]);

  function onKeyDown(event: KeyboardEvent) {
    if (event.key === "Escape") return onSelect();
    const steps = STEPS_BY_KEY[event.key];
    if (steps === undefined || event.altKey) return;
    event.preventDefault();
    const moved = (selected ?? history.until_ms) + steps * history.step_ms;
    // The range moves on, so a time at its very start would soon be outside it.
    onSelect(Math.min(Math.max(moved, history.since_ms + history.step_ms), history.until_ms));
    setCursor(undefined);
  }

  const shown_ms = cursor ?? selected;
  const position = positionAt(history, shown_ms ?? history.until_ms);
  const text = (value: number | null | undefined) => (value == null ? "–" : graph.format(value));
  const peak = text(highest([...means, ...peaks].flat()));
  const stepPeak = highest(peaks.map((values) => values[position] ?? null));
  const readings = means.map((values) => text(values[position]));

  function caption(): string {
    if (shown_ms === undefined) return `Peak ${peak}`;
    if (stepPeak === null) return timeText(shown_ms);
    return `${timeText(shown_ms, { seconds: false })} · peak ${text(stepPeak)}`;
  }

  return (
    <section class="card chart">
      <div class="chart-head">
        <h2>{graph.title}</h2>
        <span class="muted small">{caption()}</span>
      </div>
      <div class="readings">
        {graph.series.map(([field, label, color], number) => (
          <span key={field}>
            {graph.series.length > 1 && <i style={{ background: `var(${color})` }} />}
            <strong>{readings[number]}</strong> {totals ? `of ${text(totals[position])}` : label}
          </span>
        ))}
      </div>
      <div
        ref={parent}
        class="plot"
        role="slider"
        tabIndex={0}
        aria-label={`${graph.title}, peak ${peak}`}
        aria-valuemin={history.since_ms}
        aria-valuemax={history.until_ms}
        aria-valuenow={selected ?? history.until_ms}
        aria-valuetext={`${timeText(shown_ms ?? history.until_ms)}: ${readings.join(", ")}`}
        onKeyDown={onKeyDown}
      />
    </section>
  );
}
