// The lines of a log that the browser has loaded. It keeps at most LINES_MAX of them.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type ApiError, type Params, useStream } from "../live";
import { parseAnsi, type Span, type Style } from "./ansi";

const LINES_MAX = 5000;
const WARNINGS_MAX = 10;

/** The parameters of `logs` in swarmpy/dashboard/pages/logs.py. */
export interface LogRequest extends Params {
  at: number;
  since: number;
  until: number;
}
interface Batch {
  lines: [
    at_ms: number,
    task_id: string,
    container: string,
    stderr: boolean,
    text: string,
    task_name: string,
  ][];
  warnings: string[];
  skipped?: number;
  /** Only the result of a search has this field and the next. */
  earlier_ms?: number;
  later_ms?: number;
}
export interface Line {
  key: number;
  at_ms: number;
  task: string;
  taskName: string;
  container: string;
  spans: Span[];
  /** In lower case and without escapes, for searching. */
  plain: string;
}
/** Consecutive lines. A neighboring page has all lines of the millisecond at its edge again. */
export interface Excerpt {
  lines: Line[];
  warnings: string[];
  /** Where the previous page ends; 0 if there is none. */
  earlier_ms: number;
  /** Where the next page begins; 0 if there is none. */
  later_ms: number;
}
export interface Log extends Excerpt {
  skipped: number;
  /** The result of a search has arrived. */
  hasResult?: boolean;
  ended?: boolean;
  error?: ApiError;
}
export type Direction = "earlier" | "later";

const EMPTY: Log = { lines: [], warnings: [], skipped: 0, earlier_ms: 0, later_ms: 0 };
let lastKey = 0;

/** `styles` has the colors that each stream's previous line has left open, and is updated. */
function parseLines(batch: Batch, styles: Map<string, Style>): Line[] {
  return batch.lines.map(([at_ms, task, container, stderr, text, taskName]) => {
    const stream = `${task}/${container}/${stderr}`;
    const [spans, next] = parseAnsi(text, styles.get(stream));
    styles.set(stream, next);
    const plain = spans.map((span) => span.text).join("");
    return { key: ++lastKey, at_ms, task, taskName, container, spans, plain: plain.toLowerCase() };
  });
}

const allWarnings = (old: Excerpt, batch: Batch) =>
  [...new Set([...old.warnings, ...batch.warnings])].slice(-WARNINGS_MAX);

function keepOldest<T extends Excerpt>(excerpt: T): T {
  if (excerpt.lines.length <= LINES_MAX) return excerpt;
  const lines = excerpt.lines.slice(0, LINES_MAX);
  return { ...excerpt, lines, later_ms: lines.at(-1)?.at_ms ?? 0 };
}

function keepNewest<T extends Excerpt>(excerpt: T): T {
  if (excerpt.lines.length <= LINES_MAX) return excerpt;
  const lines = excerpt.lines.slice(-LINES_MAX);
  return { ...excerpt, lines, earlier_ms: lines[0]?.at_ms ?? 0 };
}

export function useLog(request: LogRequest): Log {
  const [log, setLog] = useState(EMPTY);
  const styles = useRef(new Map<string, Style>()).current;
  const reset = () => {
    styles.clear();
    setLog(EMPTY);
  };
  useLayoutEffect(reset, [JSON.stringify(request)]);
  // A reconnection must not move the reader back to the selected time.
  const isFinal = request.at > 0 && log.ended;
  useStream<Batch>(isFinal ? null : "logs", request, ({ data, error, end, restart }) => {
    if (restart) return reset();
    if (!data) return setLog((old) => ({ ...old, error, ended: end }));
    if (styles.size > LINES_MAX) styles.clear();
    const added = parseLines(data, styles);
    setLog((old) =>
      keepNewest({
        // Each node sends its backlog separately, so merge by time. The sort is stable.
        lines: [...old.lines, ...added].sort((a, b) => a.at_ms - b.at_ms),
        warnings: allWarnings(old, data),
        skipped: old.skipped + (data.skipped ?? 0),
        earlier_ms: data.earlier_ms ?? old.earlier_ms,
        later_ms: data.later_ms ?? old.later_ms,
        hasResult: old.hasResult || data.earlier_ms !== undefined,
      }),
    );
  });
  return log;
}

function withPage(old: Excerpt, direction: Direction, page: Batch): Excerpt {
  const added = parseLines(page, new Map());
  const warnings = allWarnings(old, page);
  if (direction === "earlier") {
    const lines = [...added, ...old.lines.filter((line) => line.at_ms > old.earlier_ms)];
    return keepOldest({ ...old, lines, warnings, earlier_ms: page.earlier_ms ?? 0 });
  }
  const lines = [...old.lines.filter((line) => line.at_ms < old.later_ms), ...added];
  return keepNewest({ ...old, lines, warnings, later_ms: page.later_ms ?? 0 });
}

function pageRequest(request: LogRequest, shown: Excerpt, direction: Direction): Params {
  if (direction === "earlier") return { ...request, until: shown.earlier_ms };
  return { ...request, since: shown.later_ms, forwards: true };
}

interface Paused {
  excerpt: Excerpt;
  loading?: Direction;
  /** The time at which the page that was loaded last joins the other lines. */
  joint_ms?: number;
  error?: ApiError;
}

/** Keeps the lines in place while the user reads them, and adds pages to them on request. */
export function usePaused(request: LogRequest, log: Log) {
  const [paused, setPaused] = useState<Paused>();
  const resume = () => setPaused(undefined);
  useLayoutEffect(resume, [JSON.stringify(request)]);
  const shown = paused?.excerpt ?? log;
  const loading = paused?.loading;
  const params = loading ? pageRequest(request, shown, loading) : {};
  useStream<Batch>(loading ? "log_page" : null, params, ({ data, error }) => {
    if (error) setPaused({ excerpt: shown, error });
    if (!data || !loading) return;
    const joint_ms = loading === "earlier" ? shown.earlier_ms : shown.later_ms;
    setPaused({ excerpt: withPage(shown, loading, data), joint_ms });
  });
  return {
    paused,
    shown,
    resume,
    pause: () => setPaused(paused ?? { excerpt: log }),
    load: (direction: Direction) => setPaused({ excerpt: shown, loading: direction }),
  };
}
