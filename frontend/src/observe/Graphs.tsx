// The Graphs tab: a range of time, what happened in it, and links to the logs of a selected time.
import { Card, Empty, Loaded, Notice } from "../components/basics";
import { clearTimeRange, useTimeQuery, useTimeRange } from "../components/TimeRange";
import { bytes, capitalize, duration } from "../format";
import { useView } from "../live";
import { href, setQuery, useQuery, useRoute } from "../router";
import { Chart, type Graph, type History, type Mark, timeText } from "./Chart";

interface Subject {
  service?: string;
  task?: string;
  node?: string;
}

/** The other tabs that can show a selected time. */
interface Destinations {
  hasLogs?: boolean;
  hasRequests?: boolean;
}

const RANGES = ["hour", "day", "week", "month"];
const MARK_KINDS = ["deployment", "rollback", "problem"];
const MARKS_LISTED = 10;
/** Events and requests are shown for the selected step and this much on both sides. */
const MARGIN_MS = 120_000;

const short = (value: number) => String(Number(value.toPrecision(3)));
const rate = (value: number) => `${short(value)}/s`;
const CPU: Graph = {
  title: "CPU",
  series: [["cpu_cores", "of one core", "--info-solid"]],
  format: (value) => `${short(Number((value * 100).toFixed(2)))}%`,
  floor: 0.01,
};
const MEMORY: Graph = {
  title: "Memory",
  series: [["memory_bytes", "", "--ok-solid"]],
  format: bytes,
  floor: 1 << 20,
  binary: true,
};
const HOST_GRAPHS: Graph[] = [
  { ...CPU, series: [["host_cpu_used_cores", "", "--info-solid"]], total: "host_cpu_cores" },
  { ...MEMORY, series: [["host_memory_used_bytes", "", "--ok-solid"]], total: "host_memory_bytes" },
  {
    ...MEMORY,
    title: "Disk",
    series: [["host_disk_used_bytes", "", "--warn-solid"]],
    total: "host_disk_bytes",
  },
];
const REQUEST_GRAPHS: Graph[] = [
  {
    title: "Requests",
    series: [["requests_per_s", "", "--info-solid"]],
    format: rate,
    floor: 1,
  },
  {
    title: "Errors",
    series: [["errors_per_s", "status 5xx", "--bad-solid"]],
    format: rate,
    floor: 1,
  },
  {
    title: "Latency",
    series: [
      ["latency_p50_s", "p50", "--info-solid"],
      ["latency_p95_s", "p95", "--warn-solid"],
    ],
    format: (value) => (value < 1 ? `${short(value * 1000)} ms` : `${short(value)} s`),
    floor: 0.01,
  },
];

export function Graphs({ subject, ...destinations }: { subject: Subject } & Destinations) {
  const [asked, setRange] = useQuery("range");
  const ranges = subject.task ? ["hour"] : RANGES;
  const range = ranges.includes(asked) ? asked : "hour";
  const history = useView<History>("graphs", { ...subject, range });
  const marks = useView<{ marks: Mark[] }>("graph_marks", { ...subject }).data?.marks ?? [];
  return (
    <>
      <div class="ranges">
        {ranges.length > 1 &&
          ranges.map((name) => (
            <button
              key={name}
              type="button"
              class="toggle"
              aria-pressed={name === range}
              onClick={() => setRange(name)}
            >
              {capitalize(name)}
            </button>
          ))}
        <div class="mark-legend muted small">
          {(subject.service ? MARK_KINDS : ["problem"]).map((kind) => (
            <span key={kind} class={`mark ${kind}`}>
              {capitalize(kind)}
            </span>
          ))}
        </div>
      </div>
      <Loaded view={history}>
        {(found) => (
          <Charts
            subject={subject}
            history={found}
            marks={marks.filter((mark) => mark.at_ms >= found.since_ms)}
            destinations={destinations}
          />
        )}
      </Loaded>
    </>
  );
}

function Charts(props: {
  subject: Subject;
  history: History;
  marks: Mark[];
  destinations: Destinations;
}) {
  const { subject, history, marks } = props;
  const { at } = useTimeRange();
  const isInRange = at >= history.since_ms && at <= history.until_ms + MARGIN_MS;
  const selected = isInRange ? at : undefined;
  function select(at_ms?: number) {
    if (at_ms === undefined) clearTimeRange();
    else setQuery(queryAround(at_ms, history.step_ms));
  }
  const chart = (graph: Graph) => (
    <Chart
      key={graph.series[0]?.[0]}
      graph={graph}
      history={history}
      marks={marks}
      selected={selected}
      onSelect={select}
    />
  );
  const hasHost = Boolean(history.values.host_memory_used_bytes);
  return (
    <>
      {history.warnings.map((warning) => (
        <Notice key={warning} tone="warn" title={capitalize(warning)} />
      ))}
      {Object.keys(history.values).length ? (
        <>
          {hasHost ? (
            <div class="grid narrow">{HOST_GRAPHS.map(chart)}</div>
          ) : (
            <div class="grid">{[CPU, MEMORY].map(chart)}</div>
          )}
          {history.values.requests_per_s && (
            <div class="grid narrow">{REQUEST_GRAPHS.map(chart)}</div>
          )}
          <p class="muted small">{explanation(subject, history)}</p>
        </>
      ) : (
        <Card flush>
          <Empty>No samples in this range. Running tasks are measured every 30 seconds.</Empty>
        </Card>
      )}
      <MarkList history={history} marks={marks} selected={selected} onSelect={select} />
      {selected !== undefined && <Selection at_ms={selected} {...props.destinations} />}
    </>
  );
}

function explanation(subject: Subject, { values, peaks, step_ms }: History): string {
  const sentences = [
    Object.keys(peaks).length
      ? `The strong line is the mean of each ${duration(step_ms)}, and the thin line is the peak.`
      : "A sample is taken every 30 seconds.",
  ];
  if (subject.node) {
    sentences.push(
      values.host_memory_used_bytes
        ? "The values are those of the whole host, where 100% is one core."
        : "The values are the sum of the node's tasks.",
    );
  } else if (subject.service) {
    sentences.push(
      values.requests_per_s
        ? "Requests are counted at the ingress."
        : "Requests, errors and latency appear for services that have an HTTP route.",
    );
  }
  sentences.push("Select a time with a click, a tap or the arrow keys to look up what happened.");
  return sentences.join(" ");
}

/** Returns the URL's parameters for a time, and for the period that its value in a graph covers. */
function queryAround(at_ms: number, step_ms: number) {
  const start_ms = at_ms - (at_ms % step_ms);
  return {
    at: String(at_ms),
    since: String(start_ms - MARGIN_MS),
    until: String(start_ms + step_ms + MARGIN_MS),
  };
}

/** A group shows only its newest message, which may not be that of the selected crash. */
const EVENTS_TAB = { tab: "events", ungrouped: "1" };

/** Lists the newest marks, or those that are nearest to the selected time. */
function MarkList(props: {
  history: History;
  marks: Mark[];
  selected?: number;
  onSelect: (at_ms: number) => void;
}) {
  const { path } = useRoute();
  const time = useTimeQuery();
  if (!props.marks.length) return null;
  const eventLink = ({ at_ms, event }: Mark) =>
    href(path, { ...EVENTS_TAB, ...time, ...queryAround(at_ms, 1), event });
  const distance = (mark: Mark) =>
    Math.abs(mark.at_ms - (props.selected ?? props.history.until_ms));
  const listed = [...props.marks]
    .sort((a, b) => distance(a) - distance(b))
    .slice(0, MARKS_LISTED)
    .sort((a, b) => b.at_ms - a.at_ms);
  const which = props.selected === undefined ? "newest" : "nearest";
  const aside = listed.length < props.marks.length && (
    <span class="muted small">
      The {which} {listed.length} of {props.marks.length}
    </span>
  );
  return (
    <Card title="What happened" aside={aside} flush>
      <ul class="marks">
        {listed.map((mark) => (
          <li key={`${mark.at_ms} ${mark.text}`}>
            <button
              type="button"
              class={`ghost mark ${mark.kind}`}
              onClick={() => props.onSelect(mark.at_ms)}
            >
              <time>{timeText(mark.at_ms)}</time> {mark.text}
            </button>
            {mark.event && <a href={eventLink(mark)}>Show event</a>}
          </li>
        ))}
      </ul>
    </Card>
  );
}

function Selection({ at_ms, hasLogs, hasRequests }: { at_ms: number } & Destinations) {
  const { path } = useRoute();
  const time = useTimeQuery();
  function clear() {
    // The button disappears, so the focus returns to the choice of a time.
    document.querySelector<HTMLElement>(".plot, .marks button")?.focus({ preventScroll: true });
    clearTimeRange();
  }
  return (
    <section class="card selection" aria-label="Selected time">
      <strong>{timeText(at_ms)}</strong>
      <div class="links">
        {hasLogs && (
          <a class="button primary" href={href(path, { tab: "logs", ...time })}>
            Open logs
          </a>
        )}
        <a class="button" href={href(path, { ...EVENTS_TAB, ...time })}>
          Open events
        </a>
        {hasRequests && (
          <a class="button" href={href(path, { tab: "requests", ...time })}>
            Open requests
          </a>
        )}
        <button type="button" class="ghost" onClick={clear}>
          Clear
        </button>
      </div>
    </section>
  );
}
