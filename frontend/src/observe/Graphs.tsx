// The Graphs tab: a range of time, what happened in it, and links to the logs of a selected time.
import { Card, Empty, Loaded, Notice } from "../components/basics";
import { bytes, capitalize, duration } from "../format";
import { useView } from "../live";
import { href, useQuery, useRoute } from "../router";
import { Chart, type Graph, type History, type Mark, timeText } from "./Chart";

interface Subject {
  service?: string;
  task?: string;
  node?: string;
}

const RANGES = ["hour", "day", "week", "month"];
const MARK_KINDS = ["deployment", "rollback", "problem"];
const MARKS_LISTED = 10;
/** Logs and events are opened for the selected step and this much on both sides. */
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

export function Graphs({ subject, hasLogs = false }: { subject: Subject; hasLogs?: boolean }) {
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
            hasLogs={hasLogs}
          />
        )}
      </Loaded>
    </>
  );
}

function Charts(props: { subject: Subject; history: History; marks: Mark[]; hasLogs: boolean }) {
  const { subject, history, marks } = props;
  const [at, setAt] = useQuery("at");
  const isInRange = Number(at) >= history.since_ms && Number(at) <= history.until_ms + MARGIN_MS;
  const selected = isInRange ? Math.round(Number(at)) : undefined;
  const select = (at_ms?: number) => setAt(at_ms === undefined ? "" : String(at_ms));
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
      {selected !== undefined && (
        <Selection
          at_ms={selected}
          history={history}
          hasLogs={props.hasLogs}
          onClear={() => select()}
        />
      )}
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

function periodAround(at_ms: number, { step_ms }: History): [since: number, until: number] {
  const start = at_ms - (at_ms % step_ms);
  return [start - MARGIN_MS, start + step_ms + MARGIN_MS];
}

/** Lists the newest marks, or those that are nearest to the selected time. */
function MarkList(props: {
  history: History;
  marks: Mark[];
  selected?: number;
  onSelect: (at_ms: number) => void;
}) {
  if (!props.marks.length) return null;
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
              <time>{timeText(mark.at_ms)}</time> {capitalize(mark.text)}
            </button>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function Selection(props: {
  at_ms: number;
  history: History;
  hasLogs: boolean;
  onClear: () => void;
}) {
  const { path } = useRoute();
  const [since, until] = periodAround(props.at_ms, props.history);
  const range = { since: String(since), until: String(until) };
  return (
    <section class="card selection" aria-label="Selected time">
      <strong>{timeText(props.at_ms)}</strong>
      <div class="links">
        {props.hasLogs && (
          <a class="button primary" href={href(path, { tab: "logs", ...range })}>
            Open logs
          </a>
        )}
        {/* A group shows only its newest message, which may not be that of the selected crash. */}
        <a class="button" href={href(path, { tab: "events", ungrouped: "1", ...range })}>
          Open events
        </a>
        <button type="button" class="ghost" onClick={props.onClear}>
          Clear
        </button>
      </div>
    </section>
  );
}
