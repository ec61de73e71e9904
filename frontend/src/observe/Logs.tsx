// The logs of a stack, service or task. The browser keeps the newest LINES_MAX lines.
import { ArrowDownToLine } from "lucide";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Card, Empty, ErrorNotice, Icon, Loaded, SearchBox } from "../components/basics";
import { TimeRange, useTimeRange } from "../components/TimeRange";
import { count, plural } from "../format";
import { type ApiError, type Params, useStream, useView } from "../live";
import { useQuery } from "../router";
import { parseAnsi, type Span, type Style } from "./ansi";
import { ContainerSelect, type TaskChoices } from "./choices";
import { useFillWindow } from "./fill";

const LINES_MAX = 5000;
/** An estimate that sizes the backlog of a stack. The true number would restart the stream. */
const TASKS_PER_SERVICE = 5;
/** The nodes search once the user has stopped typing for this long. */
const SEARCH_DELAY_MS = 400;

interface Batch {
  lines: [
    at_ms: number,
    task_id: string,
    container: string,
    stderr: boolean,
    text: string,
    task_name: string,
  ][];
  skipped: number;
  tail: number;
  warnings: string[];
}
interface Line {
  key: number;
  at_ms: number;
  task: string;
  /** Set by a search, because the task may be gone. */
  taskName: string;
  container: string;
  spans: Span[];
  /** In lower case and without escapes, for searching. */
  plain: string;
}
interface Log {
  lines: Line[];
  warnings: string[];
  skipped: number;
  /** The most earlier lines that are read of each container. */
  tail?: number;
  ended?: boolean;
  error?: ApiError;
}
const EMPTY: Log = { lines: [], warnings: [], skipped: 0 };

interface StackSources {
  name: string;
  services: { id: string; name: string }[];
  limit: number;
  tasks: Record<string, string>;
}

export function StackLogs({ id }: { id: string }) {
  const view = useView<StackSources>("stack_log_sources", { id });
  const [service, setService] = useQuery("service");
  const { isSet: hasRange } = useTimeRange();
  // The names of deleted tasks are kept, because their lines are.
  const names = useRef(new Map<string, string>()).current;
  if (!view.data) return <Loaded view={view}>{() => null}</Loaded>;
  const { name: stack, services, limit, tasks } = view.data;
  for (const [task, name] of Object.entries(tasks)) names.set(task, name);
  if (!services.length && !hasRange)
    return (
      <Card flush>
        <div class="toolbar">
          <TimeRange />
        </div>
        <Empty>The stack has no services. Select a time to read the logs of earlier ones.</Empty>
      </Card>
    );
  const chosen = services.find((item) => item.name === service);
  const ids = (chosen ? [chosen] : services.slice(0, limit)).map((item) => item.id);
  // A range also has the logs of cron runs and of services that the stack no longer has.
  const source = hasRange ? { stack: id, target: chosen?.name ?? "" } : { target: ids.join(" ") };
  return (
    <LogCard
      params={{ ...source, tasks: TASKS_PER_SERVICE * ids.length }}
      containers={[]}
      names={names}
      prefix={`${stack}_`}
    >
      <select
        aria-label="Service"
        value={chosen?.name ?? ""}
        onChange={(event) => setService(event.currentTarget.value)}
      >
        <option value="">
          {services.length > limit && !hasRange ? `The first ${limit} services` : "All services"}
        </option>
        {services.map((item) => (
          <option key={item.id}>{item.name}</option>
        ))}
      </select>
    </LogCard>
  );
}

export function ServiceLogs({ id, containers }: { id: string; containers: string[] }) {
  const view = useView<TaskChoices>("task_choices", { service: id });
  const choices = view.data;
  const [task, setTask] = useQuery("task");
  const tasks = useRef(0);
  if (!choices) return <Loaded view={view}>{() => null}</Loaded>;
  tasks.current ||= Math.max(1, choices.total);
  const names = new Map([...choices.current, ...choices.ended].map((item) => [item.id, item.name]));
  return (
    <LogCard
      params={task ? { target: task } : { target: id, tasks: tasks.current }}
      containers={containers}
      names={task ? undefined : names}
    >
      <select
        aria-label="Task"
        value={task}
        onChange={(event) => setTask(event.currentTarget.value)}
      >
        <option value="">All tasks</option>
        {choices.current.map((item) => (
          <option key={item.id} value={item.id}>
            {item.name} on {item.node}
          </option>
        ))}
        {choices.ended.length > 0 && (
          <optgroup label="Previous runs">
            {choices.ended.map((item) => (
              <option key={item.id} value={item.id}>
                {item.name} at {clockTime(item.at_ms)}: {item.outcome.slice(0, 60)}
              </option>
            ))}
          </optgroup>
        )}
      </select>
    </LogCard>
  );
}

export function TaskLogs(props: { id: string; containers: string[]; started?: boolean }) {
  const hasPrevious = useView<{ exists: boolean }>("previous_run", { task: props.id }).data?.exists;
  const [run, setRun] = useQuery("run");
  const previous = run ? run === "previous" : props.started === false && Boolean(hasPrevious);
  return (
    <LogCard params={{ target: props.id, previous }} containers={props.containers}>
      {hasPrevious && (
        <label class="check">
          <input
            type="checkbox"
            checked={previous}
            onChange={() => setRun(previous ? "current" : "previous")}
          />
          Previous run
        </label>
      )}
    </LogCard>
  );
}

function useLog(params: Params): Log {
  const [log, setLog] = useState(EMPTY);
  const styles = useRef(new Map<string, Style>());
  const lastKey = useRef(0);
  const reset = () => {
    styles.current.clear();
    setLog(EMPTY);
  };
  useLayoutEffect(reset, [JSON.stringify(params)]);
  useStream<Batch>("logs", params, ({ data, error, end, restart }) => {
    if (restart) return reset();
    if (!data) return setLog((old) => ({ ...old, error, ended: end }));
    if (styles.current.size > LINES_MAX) styles.current.clear();
    const added = data.lines.map(([at_ms, task, container, stderr, text, taskName]): Line => {
      const stream = `${task}/${container}/${stderr}`;
      const [spans, next] = parseAnsi(text, styles.current.get(stream));
      styles.current.set(stream, next);
      const plain = spans.map((span) => span.text).join("");
      const key = ++lastKey.current;
      return { key, at_ms, task, taskName, container, spans, plain: plain.toLowerCase() };
    });
    setLog((old) => ({
      // Each node sends its backlog separately, so merge by time. The sort is stable.
      lines: [...old.lines, ...added].sort((a, b) => a.at_ms - b.at_ms).slice(-LINES_MAX),
      warnings: [...new Set([...old.warnings, ...data.warnings])].slice(-10),
      skipped: old.skipped + data.skipped,
      tail: data.tail,
    }));
  });
  return log;
}

/** Returns a value once it has stayed the same for `delay_ms`. */
function useSettled(value: string, delay_ms: number): string {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), delay_ms);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}

interface LogCardProps {
  params: Params;
  containers: string[];
  /** Task names by id, to show in front of each line. */
  names?: Map<string, string>;
  /** Left out of the names of tasks. */
  prefix?: string;
  children?: ComponentChildren;
}

function LogCard({ params, containers, names, prefix = "", children }: LogCardProps) {
  const [container, setContainer] = useQuery("container");
  const [search, setSearch] = useQuery("find");
  const { since, until, isSet: hasRange } = useTimeRange();
  const find = useSettled(search, SEARCH_DELAY_MS);
  const request = { ...params, container, since, until, find };
  const log = useLog(request);
  /** The lines that are shown while the user has stopped following. */
  const [frozen, setFrozen] = useState<Line[]>();
  useLayoutEffect(() => setFrozen(undefined), [JSON.stringify(request)]);
  const wanted = search.toLowerCase();
  const all = frozen ?? log.lines;
  // The loaded lines are filtered at once, until those of the search replace them.
  const lines = wanted ? all.filter((line) => line.plain.includes(wanted)) : all;
  const box = useRef<HTMLDivElement>(null);
  useFillWindow(box);
  useLayoutEffect(() => {
    if (!frozen) box.current?.scrollTo(0, box.current.scrollHeight);
  }, [log.lines, frozen, wanted]);
  // Elements are reused, so that a new batch renders only its own lines.
  const elements = useMemo(() => new WeakMap<Line, ComponentChildren>(), [wanted, names?.size]);
  const elementOf = (line: Line) => {
    if (!elements.has(line)) {
      const given = line.taskName.slice(line.taskName.startsWith(prefix) ? prefix.length : 0);
      const task = names && (names.get(line.task) ?? (given || line.task.slice(0, 8)));
      const source = [task, containers.length > 1 && line.container].filter(Boolean).join("/");
      elements.set(line, <LogLine key={line.key} line={line} source={source} wanted={wanted} />);
    }
    return elements.get(line);
  };
  function onScroll({ scrollTop, scrollHeight, clientHeight }: HTMLElement) {
    const isAtEnd = scrollHeight - scrollTop - clientHeight < 30;
    if (!isAtEnd && !frozen && document.activeElement === box.current) setFrozen(log.lines);
  }

  return (
    <div class="card">
      <div class="toolbar">
        <SearchBox label="Search logs" value={search} onChange={setSearch} />
        {children}
        <ContainerSelect names={containers} value={container} onChange={setContainer} all />
        <TimeRange />
        <span class="pager">
          {plural(lines.length, wanted ? "matching line" : "line")}
          <button
            type="button"
            class="toggle"
            aria-pressed={!frozen}
            onClick={() => setFrozen(frozen ? undefined : log.lines)}
          >
            <Icon of={ArrowDownToLine} />
            Follow
          </button>
        </span>
      </div>
      {log.error && <ErrorNotice error={log.error} />}
      <div
        class="console log"
        ref={box}
        role="log"
        aria-live="off"
        aria-label="Log"
        tabIndex={0}
        onWheel={(event) => event.deltaY < 0 && setFrozen(frozen ?? log.lines)}
        onTouchMove={() => setFrozen(frozen ?? log.lines)}
        onScroll={(event) => onScroll(event.currentTarget)}
      >
        {lines.map(elementOf)}
        {!lines.length && !log.error && <p class="note">{emptyText(log, wanted)}</p>}
        {log.skipped > 0 && (
          <p class="note">{plural(log.skipped, "line")} arrived too fast to be shown.</p>
        )}
        {(hasRange || find) && log.tail && all.length >= log.tail ? (
          <p class="note">
            Earlier lines may be left out: this shows the last {count(log.tail)} of each container,
            and {count(LINES_MAX)} in all. Select an earlier end to see them.
          </p>
        ) : null}
        {find && !hasRange && (
          <p class="note">Select a time to search the logs of removed containers too.</p>
        )}
        {log.warnings.map((warning) => (
          <p key={warning} class="note">
            Warning: {warning}
          </p>
        ))}
        {log.ended && all.length > 0 && <p class="note">End of log.</p>}
      </div>
    </div>
  );
}

function emptyText(log: Log, wanted: string): string {
  if (wanted) return log.ended ? "No line matches." : "No line matches yet.";
  return log.ended ? "No output." : "Waiting for output…";
}

const clockTime = (ms: number) => new Date(ms).toTimeString().slice(0, 8);

/** Includes the day unless it is today. */
function lineTime(ms: number): string {
  const time = new Date(ms);
  if (time.toDateString() === new Date().toDateString()) return clockTime(ms);
  return `${time.toLocaleDateString(undefined, { month: "short", day: "2-digit" })} ${clockTime(ms)}`;
}

function LogLine({ line, source, wanted }: { line: Line; source: string; wanted: string }) {
  const hue = [...source].reduce((sum, letter) => sum + letter.charCodeAt(0), 0) % 5;
  let offset = 0;
  const marks: [number, number][] = [];
  for (let at = wanted ? line.plain.indexOf(wanted) : -1; at >= 0 && marks.length < 20;) {
    marks.push([at, at + wanted.length]);
    at = line.plain.indexOf(wanted, at + wanted.length);
  }
  return (
    <div class="line">
      <time title={new Date(line.at_ms).toLocaleString()}>{lineTime(line.at_ms)}</time>
      {source && (
        <span class="source" style={{ color: `var(--ansi-${hue + 2})` }}>
          {source}
        </span>
      )}
      <span class="text">
        {line.spans.map((span) => {
          const start = offset;
          offset += span.text.length;
          return (
            <span key={start} style={cssOf(span)}>
              {highlighted(span.text, start, marks)}
            </span>
          );
        })}
      </span>
    </div>
  );
}

/** `marks` are ranges of the whole line, in which `text` begins at `start`. */
function highlighted(text: string, start: number, marks: [number, number][]) {
  const parts: ComponentChildren[] = [];
  let done = 0;
  for (const mark of marks) {
    const [from = 0, to = 0] = mark.map((at) => Math.max(0, Math.min(text.length, at - start)));
    if (from === to) continue;
    parts.push(text.slice(done, from), <mark>{text.slice(from, to)}</mark>);
    done = to;
  }
  return [...parts, text.slice(done)];
}

/** Text is kept light and backgrounds dark, so that every combination is readable. */
function cssOf({ color, background, bold, faint, italic, underline }: Span) {
  const css = (value: number | string) =>
    typeof value === "number" ? `var(--ansi-${value})` : `rgb(${value})`;
  const plain = faint ? "var(--ansi-8)" : undefined;
  return {
    color: color === undefined ? plain : `oklch(from ${css(color)} max(l, 0.74) c h)`,
    background:
      background === undefined ? undefined : `oklch(from ${css(background)} 0.33 min(c, 0.1) h)`,
    fontWeight: bold ? 700 : undefined,
    fontStyle: italic ? "italic" : undefined,
    textDecoration: underline ? "underline" : undefined,
  };
}
