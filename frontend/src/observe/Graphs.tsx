// Graphs of the last hour, from the leader's memory.
import { useEffect, useRef, useState } from "preact/hooks";
import { Card, Empty, Loaded } from "../components/basics";
import { bytes } from "../format";
import { useView } from "../live";
import type { Plot, Values } from "./plot";

interface History {
  at_ms: number[];
  values: Record<string, Values | undefined>;
}
interface Graph {
  title: string;
  series: [field: string, label: string, color: string][];
  format: (value: number) => string;
  floor: number;
  binary?: boolean;
}

const short = (value: number) => String(Number(value.toPrecision(3)));
const rate = (value: number) => `${short(value)}/s`;
const GRAPHS: Graph[] = [
  {
    title: "CPU",
    series: [["cpu_cores", "of one core", "--info-solid"]],
    format: (value) => `${short(Number((value * 100).toFixed(2)))}%`,
    floor: 0.01,
  },
  {
    title: "Memory",
    series: [["memory_bytes", "", "--ok-solid"]],
    format: bytes,
    floor: 1 << 20,
    binary: true,
  },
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

export function Graphs(subject: { service?: string; task?: string; node?: string }) {
  return (
    <Loaded view={useView<History>("graphs", subject)}>
      {(history) => {
        if (!Object.keys(history.values).length) {
          return (
            <Card flush>
              <Empty>No samples yet. Running tasks are measured every 30 seconds.</Empty>
            </Card>
          );
        }
        const hasRequests = Boolean(history.values.requests_per_s);
        const charts = GRAPHS.map((graph) => (
          <Chart key={graph.title} graph={graph} history={history} />
        ));
        return (
          <>
            <div class="grid">{charts.slice(0, 2)}</div>
            {hasRequests && <div class="grid narrow">{charts.slice(2)}</div>}
            <p class="muted small">
              Up to one hour, sampled every 30 seconds.
              {subject.node && " The values are the sum of the node's tasks."}
              {subject.service &&
                (hasRequests
                  ? " Requests are counted at the ingress."
                  : " Requests, errors and latency appear for services that have an HTTP route.")}
            </p>
          </>
        );
      }}
    </Loaded>
  );
}

function Chart({ graph, history }: { graph: Graph; history: History }) {
  const parent = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<Plot>();
  const [cursor, setCursor] = useState<number>();
  const series = graph.series.map(
    ([field]) => history.values[field] ?? history.at_ms.map(() => null),
  );
  useEffect(() => {
    let created: Plot | undefined;
    import("./plot").then(({ createPlot }) => {
      if (!parent.current) return;
      const colors = graph.series.map(([, , color]) => color);
      created = createPlot(parent.current, { ...graph, colors, onCursor: setCursor });
      setPlot(created);
    });
    return () => created?.destroy();
  }, []);
  useEffect(() => {
    plot?.update(
      history.at_ms.map((ms) => ms / 1000),
      series,
    );
  }, [plot, history]);

  const index = cursor ?? history.at_ms.length - 1;
  const text = (value: number | null | undefined) => (value == null ? "–" : graph.format(value));
  const known = series.flat().filter((value) => value !== null);
  const peak = text(known.length ? Math.max(...known) : null);
  return (
    <section class="card chart">
      <div class="chart-head">
        <h2>{graph.title}</h2>
        <span class="muted small">
          {cursor === undefined
            ? `Peak ${peak}`
            : new Date(history.at_ms[index] ?? 0).toTimeString().slice(0, 8)}
        </span>
      </div>
      <div class="readings">
        {graph.series.map(([field, label, color], position) => (
          <span key={field}>
            {graph.series.length > 1 && <i style={{ background: `var(${color})` }} />}
            <strong>{text(series[position]?.[index])}</strong> {label}
          </span>
        ))}
      </div>
      <div ref={parent} class="plot" role="img" aria-label={`${graph.title}, peak ${peak}`} />
    </section>
  );
}
