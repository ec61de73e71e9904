// The Requests tab: what the access log has stored of a service's routes.
import { Badge, type Tone } from "../components/basics";
import { ClockTime } from "../components/ClockTime";
import { type Column, PagedTable } from "../components/Table";
import { TimeRange, useTimeRange } from "../components/TimeRange";
import { capitalize } from "../format";
import { useQuery } from "../router";

interface Request {
  id: string;
  at_ms: number;
  method: string;
  url: string;
  /** 0 if the client left before the response began. */
  status: number;
  took_s: number;
  cause: string;
  client: string;
  node: string;
}

const STATUSES = ["2xx", "3xx", "4xx", "5xx"];
const DURATIONS_S = [0.1, 0.5, 1, 2, 5, 10, 30];

function toneOf(status: number): Tone {
  if (status >= 500) return "bad";
  return status >= 400 || !status ? "warn" : "neutral";
}

const durationText = (seconds: number) =>
  seconds < 1 ? `${Math.round(seconds * 1000)} ms` : `${Number(seconds.toFixed(1))} s`;

const COLUMNS: Column<Request>[] = [
  {
    title: "Request",
    cell: ({ method, url, cause }) => (
      <>
        <code class="wrap">
          {method} {url}
        </code>
        {cause && <div class="cell-note">{capitalize(cause)}</div>}
      </>
    ),
  },
  {
    title: "Status",
    cell: ({ status }) => <Badge tone={toneOf(status)}>{status || "none"}</Badge>,
  },
  { title: "Took", cell: (row) => <span class="nowrap">{durationText(row.took_s)}</span> },
  { title: "Client", cell: (row) => row.client, optional: true },
  { title: "Node", cell: (row) => row.node, optional: true },
  { title: "Time", cell: (row) => <ClockTime ms={row.at_ms} /> },
];

export function Requests({ service }: { service: string }) {
  const [statuses, setStatuses] = useQuery("status");
  const [slowerThan, setSlowerThan] = useQuery("slower_than");
  const { since, until } = useTimeRange();
  const slower_than_ms = Math.round(Number(slowerThan) * 1000);
  const filters = (
    <>
      <select
        aria-label="Status"
        value={statuses}
        onChange={(event) => setStatuses(event.currentTarget.value)}
      >
        <option value="">Any status</option>
        {STATUSES.map((status) => (
          <option key={status}>{status}</option>
        ))}
      </select>
      <select
        aria-label="Duration"
        value={slowerThan}
        onChange={(event) => setSlowerThan(event.currentTarget.value)}
      >
        <option value="">Any duration</option>
        {DURATIONS_S.map((seconds) => (
          <option key={seconds} value={String(seconds)}>
            Slower than {durationText(seconds)}
          </option>
        ))}
      </select>
      <TimeRange />
    </>
  );
  return (
    <>
      <PagedTable
        label="Requests"
        view="requests"
        params={{ service, since, until, statuses, slower_than_ms }}
        columns={COLUMNS}
        filters={filters}
        empty="No stored request matches."
      />
      <p class="muted small">
        The ingress stores 5xx responses, refusals and requests that take 1 s or more, within rate
        limits, and one in 100 of the others.
      </p>
    </>
  );
}
