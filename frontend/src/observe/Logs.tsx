// The logs of a stack, service or task. The browser keeps the newest LINES_MAX lines.
import { ArrowDownToLine } from "lucide";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Card, Empty, ErrorNotice, Icon, Loaded, SearchBox } from "../components/basics";
import { count, plural } from "../format";
import { type ApiError, type Params, useStream, useView } from "../live";
import { useQuery } from "../router";
import { parseAnsi, type Span, type Style } from "./ansi";
import { ContainerSelect, type TaskChoices } from "./choices";
import { useFillWindow } from "./fill";

const LINES_MAX = 5000;
/** An estimate that sizes the backlog of a stack. The true number would restart the stream. */
const TASKS_PER_SERVICE = 5;

interface Batch {
  lines: [at_ms: number, task_id: string, container: string, stderr: boolean, text: string][];
  skipped: number;
  warnings: string[];
}
interface Line {
  key: number;
  at_ms: number;
  task: string;
  container: string;
  spans: Span[];
  /** In lower case and without escapes, for searching. */
  plain: string;
}
interface Log {
  lines: Line[];
  warnings: string[];
  skipped: number;
  ended?: boolean;
  error?: ApiError;
}
const EMPTY: Log = { lines: [], warnings: [], skipped: 0 };

interface StackSources {
  services: { id: string; name: string }[];
  limit: number;
  tasks: Record<string, string>;
}

export function StackLogs({ id }: { id: string }) {
  const view = useView<StackSources>("stack_log_sources", { id });
  const [service, setService] = useQuery("service");
  // The names of deleted tasks are kept, because their lines are.
  const names = useRef(new Map<string, string>()).current;
  if (!view.data) return <Loaded view={view}>{() => null}</Loaded>;
  const { services, limit, tasks } = view.data;
  for (const [task, name] of Object.entries(tasks)) names.set(task, name);
  if (!services.length)
    return (
      <Card flush>
        <Empty>The stack has no services.</Empty>
      </Card>
    );
  const chosen = services.find((item) => item.name === service);
  const ids = (chosen ? [chosen] : services.slice(0, limit)).map((item) => item.id);
  return (
    <LogCard
      params={{ target: ids.join(" "), tasks: TASKS_PER_SERVICE * ids.length }}
      containers={[]}
      names={names}
    >
      <select
        aria-label="Service"
        value={chosen?.name ?? ""}
        onChange={(event) => setService(event.currentTarget.value)}
      >
        <option value="">
          {services.length > limit ? `The first ${limit} services` : "All services"}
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
    const added = data.lines.map(([at_ms, task, container, stderr, text]): Line => {
      const stream = `${task}/${container}/${stderr}`;
      const [spans, next] = parseAnsi(text, styles.current.get(stream));
      styles.current.set(stream, next);
      const plain = spans.map((span) => span.text).join("");
      return { key: ++lastKey.current, at_ms, task, container, spans, plain: plain.toLowerCase() };
    });
    setLog((old) => ({
      // Each node sends its backlog separately, so merge by time. The sort is stable.
      lines: [...old.lines, ...added].sort((a, b) => a.at_ms - b.at_ms).slice(-LINES_MAX),
      warnings: [...new Set([...old.warnings, ...data.warnings])].slice(-5),
      skipped: old.skipped + data.skipped,
    }));
  });
  return log;
}

interface LogCardProps {
  params: Params;
  containers: string[];
  /** Task names by id, to show in front of each line. */
  names?: Map<string, string>;
  children?: ComponentChildren;
}

function LogCard({ params, containers, names, children }: LogCardProps) {
  const [container, setContainer] = useQuery("container");
  const [search, setSearch] = useQuery("find");
  const log = useLog({ ...params, container });
  /** The lines that are shown while the user has stopped following. */
  const [frozen, setFrozen] = useState<Line[]>();
  useLayoutEffect(() => setFrozen(undefined), [JSON.stringify(params), container]);
  const wanted = search.toLowerCase();
  const all = frozen ?? log.lines;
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
      const task = names && (names.get(line.task) ?? line.task.slice(0, 8));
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
        <span class="pager">
          {wanted && `${count(lines.length)} of `}
          {plural(all.length, "line")}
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
        {!all.length && !log.error && (
          <p class="note">{log.ended ? "No output." : "Waiting for output…"}</p>
        )}
        {all.length > 0 && !lines.length && <p class="note">No line matches.</p>}
        {log.skipped > 0 && (
          <p class="note">{plural(log.skipped, "line")} arrived too fast to be shown.</p>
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

const clockTime = (ms: number) => new Date(ms).toTimeString().slice(0, 8);

function LogLine({ line, source, wanted }: { line: Line; source: string; wanted: string }) {
  const hue = [...source].reduce((sum, letter) => sum + letter.charCodeAt(0), 0) % 5;
  let offset = 0;
  const marks: [number, number][] = [];
  for (let at = wanted ? line.plain.indexOf(wanted) : -1; at >= 0 && marks.length < 20; ) {
    marks.push([at, at + wanted.length]);
    at = line.plain.indexOf(wanted, at + wanted.length);
  }
  return (
    <div class="line">
      <time title={new Date(line.at_ms).toLocaleString()}>{clockTime(line.at_ms)}</time>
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
