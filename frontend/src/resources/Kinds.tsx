// Kubernetes objects by kind: #/kubernetes?kind=pods, and #/kubernetes/pods/NAMESPACE/NAME.
import { Badge, Card, Empty, Loaded, Notice, Page, Time, type Tone } from "../components/basics";
import { type Column, PagedTable, Table } from "../components/Table";
import { Tabs } from "../components/Tabs";
import { TimeRange, useTimeRange } from "../components/TimeRange";
import { capitalize } from "../format";
import { useView } from "../live";
import { TaskLogs } from "../observe/Logs";
import type { PageProps } from "../pages/types";
import { href, useQuery } from "../router";

interface Kind {
  id: string;
  title: string;
  namespaced: boolean;
  columns: [header: string, wide: boolean][];
}
interface Index {
  kinds: Kind[];
  namespaces: string[];
}
interface Row {
  id: string;
  namespace: string;
  name: string;
  cells: string[];
}
interface Details {
  exists: boolean;
  yaml: string;
  message: string;
  events: { type: string; reason: string; message: string; lastTimestamp: string }[];
  task_id: string;
  containers: string[];
  service: string;
  can_read_logs: boolean;
}

const STATUS_TONES: [RegExp, Tone][] = [
  [/^(Running|Ready|Active|Complete|Completed|Bound|Available|Normal)$/, "ok"],
  [/Error|BackOff|Failed|NotReady|Evicted|Warning|OOM|Invalid|Unknown/, "bad"],
  [/Pending|Creating|Init|Terminating|SchedulingDisabled|Suspended/, "warn"],
];

function status(text: string) {
  const tone = STATUS_TONES.find(([pattern]) => pattern.test(text))?.[1];
  return tone ? <Badge tone={tone}>{text}</Badge> : text;
}

export function Kinds() {
  const view = useView<Index>("kinds");
  const [wanted, setKind] = useQuery("kind");
  const [namespace, setNamespace] = useQuery("namespace");
  const [wide, setWide] = useQuery("wide");
  return (
    <Page title="Kubernetes objects" subtitle="The swarm as kubectl shows it">
      <Loaded view={view}>
        {({ kinds, namespaces }) => {
          const kind = kinds.find((item) => item.id === wanted) ?? kinds[0];
          if (!kind) return <Empty>You may not list any kind.</Empty>;
          const filters = (
            <>
              <select
                class="kind-select"
                aria-label="Kind"
                value={kind.id}
                onChange={(event) => setKind(event.currentTarget.value)}
              >
                {kinds.map((item) => (
                  <option key={item.id} value={item.id}>
                    {item.title}
                  </option>
                ))}
              </select>
              {kind.namespaced && (
                <select
                  aria-label="Namespace"
                  value={namespace}
                  onChange={(event) => setNamespace(event.currentTarget.value)}
                >
                  <option value="">All namespaces</option>
                  {namespaces.map((name) => (
                    <option key={name}>{name}</option>
                  ))}
                </select>
              )}
              {kind.columns.some(([, isWide]) => isWide) && (
                <label class="check">
                  <input
                    type="checkbox"
                    checked={Boolean(wide)}
                    onChange={() => setWide(wide ? "" : "1")}
                  />
                  More columns
                </label>
              )}
            </>
          );
          return (
            <div class="kinds">
              <nav aria-label="Kinds">
                {kinds.map((item) => (
                  <a
                    key={item.id}
                    href={href(["kubernetes"], { kind: item.id, namespace })}
                    aria-current={item === kind ? "page" : undefined}
                  >
                    {item.title}
                  </a>
                ))}
              </nav>
              <PagedTable<Row>
                key={kind.id}
                view="kind_objects"
                params={{ kind: kind.id, namespace }}
                label={kind.title}
                columns={columnsOf(kind, !namespace, Boolean(wide))}
                filters={filters}
              />
            </div>
          );
        }}
      </Loaded>
    </Page>
  );
}

function columnsOf(kind: Kind, allNamespaces: boolean, wide: boolean): Column<Row>[] {
  const columns = kind.columns.flatMap(([title, isWide], index): Column<Row>[] => {
    const cell = (row: Row) => {
      const text = row.cells[index] ?? "";
      if (title !== "NAME") return /STATUS|TYPE|PHASE/.test(title) ? status(text) : text;
      const path = ["kubernetes", kind.id, row.namespace, row.name].filter(Boolean);
      return <a href={href(path)}>{text}</a>;
    };
    return isWide && !wide ? [] : [{ title, cell }];
  });
  const namespace = { title: "NAMESPACE", cell: (row: Row) => row.namespace, optional: true };
  return kind.namespaced && allNamespaces ? [namespace, ...columns] : columns;
}

export function KindObject({ path }: PageProps) {
  const [kind = "", ...rest] = path;
  const name = rest.at(-1) ?? "";
  const namespace = rest.at(-2) ?? "";
  const view = useView<Details>("kind_object", { kind, namespace, name });
  const { task_id, service } = view.data ?? {};
  return (
    <Page
      title={name}
      subtitle={namespace && `Namespace ${namespace}`}
      crumbs={[
        ["Kubernetes objects", "#/kubernetes"],
        [capitalize(kind), href(["kubernetes"], { kind })],
      ]}
      actions={
        (task_id || service) && (
          <a class="button" href={href(task_id ? ["tasks", task_id] : ["services", service ?? ""])}>
            {task_id ? "Open the task" : "Open the service"}
          </a>
        )
      }
    >
      <Loaded view={view}>
        {(object) =>
          object.exists ? <ObjectTabs object={object} /> : <Empty>It does not exist.</Empty>
        }
      </Loaded>
    </Page>
  );
}

function ObjectTabs({ object }: { object: Details }) {
  const manifest = () => (
    <Card flush>
      <pre class="document" tabIndex={0}>
        {object.yaml}
      </pre>
    </Card>
  );
  const { since, until } = useTimeRange();
  const inRange = object.events.filter((event) => {
    const ms = Date.parse(event.lastTimestamp) || 0;
    return since <= ms && (!until || ms <= until);
  });
  const events = () => (
    <Card flush>
      {(since > 0 || until > 0) && (
        <div class="toolbar">
          <TimeRange />
        </div>
      )}
      <Table
        label="Events"
        rows={inRange}
        empty="No recent events."
        columns={[
          { title: "Time", cell: (event) => <Time ms={Date.parse(event.lastTimestamp) || 0} /> },
          { title: "Type", cell: (event) => status(event.type) },
          { title: "Reason", cell: (event) => event.reason, optional: true },
          { title: "Message", cell: (event) => event.message },
        ]}
      />
    </Card>
  );
  const logs = () => <TaskLogs id={object.task_id} containers={object.containers} />;
  return (
    <>
      {object.message && <Notice tone="warn" title={capitalize(object.message)} />}
      <Tabs
        tabs={[
          { id: "object", label: "Object", render: manifest },
          { id: "events", label: "Events", render: events },
          object.can_read_logs &&
            object.task_id !== "" && { id: "logs", label: "Logs", render: logs },
        ]}
      />
    </>
  );
}
