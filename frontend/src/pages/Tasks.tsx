import { Badge, Card, Facts, Loaded, Notice, ObjectPage, Page, Time } from "../components/basics";
import { ClockTime } from "../components/ClockTime";
import {
  Codes,
  describeResources,
  type Resources,
  type Status,
  StatusBadge,
  StatusWithReason,
} from "../components/status";
import { type Column, PagedTable, Table, Toggle } from "../components/Table";
import { Tabs } from "../components/Tabs";
import { capitalize, count } from "../format";
import { useView } from "../live";
import { href, useQuery } from "../router";
import { EventTable } from "./Events";
import { type TaskRef, taskTabs } from "./tabs";
import type { Access, PageProps } from "./types";

interface TaskRow {
  id: string;
  name: string;
  service: string;
  node_id: string;
  node: string;
  status: Status;
  images: string[];
  restarts: number;
  since_ms: number;
}
interface ContainerRow {
  name: string;
  state: string;
  ready: boolean;
  restarts: number;
  message: string;
}
interface TaskDetail extends TaskRow, TaskRef {
  reserved: Resources;
  limits: Resources;
  container_statuses: ContainerRow[];
  pending: boolean;
  next_id: string;
  created_at_ms: number;
  exit_code: number | null;
  addresses: string[];
  warnings: string[];
  can_explain: boolean;
}
interface Verdict {
  id: string;
  name: string;
  assigned: boolean;
  failed: [filter: string, reason: string][];
}
interface Explanation {
  summary: string;
  task: {
    id: string;
    name: string;
    nearest_miss: string;
    nodes: Verdict[];
    node_count: number;
  } | null;
}

function nodeLink(task: TaskRow, access?: Access) {
  if (!task.node_id) return <span class="muted">–</span>;
  return access?.nodes ? <a href={href(["nodes", task.node_id])}>{task.node}</a> : task.node;
}

export function TaskTable({ service = "", node = "" }: { service?: string; node?: string }) {
  const [ended] = useQuery("ended");
  const access = useView<Access>("access").data;
  const columns: Column<TaskRow>[] = [
    { title: "Task", cell: (task) => <a href={href(["tasks", task.id])}>{task.name}</a> },
    { title: "Status", cell: (task) => <StatusWithReason status={task.status} /> },
    { title: "Node", cell: (task) => nodeLink(task, access) },
    { title: "Image", cell: (task) => <Codes items={task.images} />, optional: true },
    { title: "Restarts", cell: (task) => task.restarts, optional: true },
    { title: "Since", cell: (task) => <ClockTime ms={task.since_ms} /> },
  ];
  return (
    <PagedTable
      label="Tasks"
      view="tasks"
      params={{ service, node, ended: Boolean(ended) }}
      columns={columns.filter((column) => !node || column.title !== "Node")}
      filters={<Toggle name="ended" label="Include replaced tasks" />}
    />
  );
}

export function Tasks() {
  return (
    <Page title="Tasks">
      <TaskTable />
    </Page>
  );
}

/** The end of a failed task's log. */
export function LastOutput({ id }: { id: string }) {
  const lines = useView<{ lines: string[] }>("last_output", { id }).data?.lines;
  return lines?.length ? <pre class="output">{lines.join("\n")}</pre> : null;
}

const VERDICT_COLUMNS: Column<Verdict>[] = [
  {
    title: "Result",
    cell: ({ assigned, failed }) => (
      <Badge tone={assigned ? "ok" : failed.length ? "warn" : "neutral"}>
        {assigned ? "assigned" : failed.length ? "rejected" : "eligible"}
      </Badge>
    ),
  },
  {
    title: "Reason",
    cell: ({ failed }) =>
      failed.length ? (
        failed.map(([filter, reason]) => (
          <div key={filter} class="wrap">
            <strong>{capitalize(filter)}:</strong> {reason}
          </div>
        ))
      ) : (
        <span class="muted">Passes every filter</span>
      ),
  },
];

/** The scheduler's verdict on each node, for a task or a service. */
export function Placement({ id, brief }: { id: string; brief?: boolean }) {
  const access = useView<Access>("access").data;
  const nodeColumn: (typeof VERDICT_COLUMNS)[number] = {
    title: "Node",
    cell: ({ id, name }) => (access?.nodes ? <a href={href(["nodes", id])}>{name}</a> : name),
  };
  return (
    <Card flush>
      <Loaded view={useView<Explanation>("placement", { id })}>
        {({ summary, task }) => (
          <>
            <div class="card-body wrap">
              <p>{brief ? "The scheduler checked each node:" : summary}</p>
              {task?.nearest_miss && (
                <p>
                  <strong>Nearest miss:</strong> {task.nearest_miss}
                </p>
              )}
              {task && task.id !== id && (
                <p class="muted">
                  The results below are for <a href={href(["tasks", task.id])}>{task.name}</a>.
                </p>
              )}
              {task && task.node_count > task.nodes.length && (
                <p class="muted">
                  The best {task.nodes.length} of {count(task.node_count)} nodes are shown.
                </p>
              )}
            </div>
            {task && task.nodes.length > 0 && (
              <Table
                label="Results by node"
                columns={[nodeColumn, ...VERDICT_COLUMNS]}
                rows={task.nodes}
              />
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

const CONTAINER_COLUMNS: Column<ContainerRow>[] = [
  { title: "Container", cell: (row) => row.name },
  { title: "State", cell: (row) => <Badge tone={row.ready ? "ok" : "neutral"}>{row.state}</Badge> },
  { title: "Restarts", cell: (row) => row.restarts },
  { title: "Message", cell: (row) => <span class="wrap">{row.message}</span> },
];

function Details({ task }: { task: TaskDetail }) {
  const access = useView<Access>("access").data;
  const link = (id: string, label: string) => id && <a href={href(["tasks", id])}>{label}</a>;
  return (
    <>
      <Card>
        <Facts
          items={[
            ["Node", nodeLink(task, access)],
            ["Image", task.images.length > 0 ? <Codes items={task.images} /> : null],
            ["Created", <Time key="created" ms={task.created_at_ms} />],
            ["Status changed", <Time key="since" ms={task.since_ms} />],
            ["Restarts", task.restarts],
            ["Exit code", task.exit_code],
            ["Reserved", describeResources(task.reserved)],
            ["Limits", describeResources(task.limits)],
            ["Addresses", task.addresses.join(", ")],
            ["Replaces", link(task.previous_id, "Previous task")],
            ["Replaced by", link(task.next_id, "Next task")],
            ["ID", <code key="id">{task.id}</code>],
          ]}
        />
      </Card>
      {task.container_statuses.length > 0 && (
        <Card flush>
          <Table label="Containers" columns={CONTAINER_COLUMNS} rows={task.container_statuses} />
        </Card>
      )}
    </>
  );
}

export function TaskPage({ id }: PageProps) {
  return (
    <ObjectPage
      view={useView<TaskDetail>("task", { id })}
      kind="Task"
      parent={["Tasks", "#/tasks"]}
    >
      {(task) => {
        const [label, tone, reason] = task.status;
        const outputId = task.started || label === "crash loop" ? task.id : task.previous_id;
        const placement = task.can_explain && {
          id: "placement",
          label: "Placement",
          render: () => <Placement id={task.id} brief={task.pending} />,
        };
        return (
          <Page
            title={task.name}
            crumbs={[
              ["Services", "#/services"],
              [task.service, href(["services", task.service])],
            ]}
            badge={<StatusBadge status={task.status} />}
          >
            {reason && (
              <Notice tone={tone} title={capitalize(label)}>
                <p>{reason}</p>
                {tone === "bad" && task.can.logs && outputId && <LastOutput id={outputId} />}
              </Notice>
            )}
            {task.warnings.map((warning) => (
              <Notice key={warning} tone="warn" title={warning} />
            ))}
            <Tabs
              tabs={[
                task.pending && placement,
                { id: "details", label: "Details", render: () => <Details task={task} /> },
                ...taskTabs(task),
                !task.pending && placement,
                { id: "events", label: "Events", render: () => <EventTable object={task.id} /> },
              ]}
            />
          </Page>
        );
      }}
    </ObjectPage>
  );
}
