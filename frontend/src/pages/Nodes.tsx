import { Actions, NewObject, type Offer } from "../components/Actions";
import { Card, Facts, Loaded, Notice, ObjectPage, Page, Time } from "../components/basics";
import {
  Codes,
  Meter,
  RESOURCE_KINDS,
  type Resources,
  type Status,
  StatusBadge,
  StatusWithReason,
  type Usage,
} from "../components/status";
import { type Column, PagedTable } from "../components/Table";
import { Tabs } from "../components/Tabs";
import { capitalize, count, plural } from "../format";
import { useView } from "../live";
import { href } from "../router";
import { EventTable } from "./Events";
import { NodeLoss } from "./NodeLoss";
import { TaskTable } from "./Tasks";
import { nodeTabs } from "./tabs";
import type { Health, PageProps } from "./types";

interface NodeRow {
  id: string;
  name: string;
  role: string;
  status: Status;
  address: string;
  version: string;
  task_count: number;
  capacity: Resources;
  reserved: Resources;
}
interface MappedNode extends NodeRow {
  tasks: { id: string; name: string; status: Status }[];
}
interface NodeDetail extends NodeRow {
  availability: string;
  since_ms: number;
  engine: string;
  platform: string;
  labels: string[];
  taints: string[];
  shows_loss: boolean;
  offers: Offer[];
}

/** A node with more tasks than this shows them as squares without names. */
const NAMED_TASKS_MAX = 8;

/** The last sample of a node that is down is outdated. */
function useUsage() {
  const samples = useView<Record<string, Usage>>("node_usage").data;
  return (node: NodeRow) => (node.status[0] === "down" ? undefined : samples?.[node.id]);
}

function Meters({ node, usage }: { node: NodeRow; usage?: Usage }) {
  return RESOURCE_KINDS.map((kind) => (
    <Meter key={kind.label} kind={kind} {...node} usage={usage} />
  ));
}

export function NodeMap() {
  const view = useView<{ nodes: MappedNode[]; total: number }>("node_map");
  const usage = useUsage();
  const isCut = view.data && view.data.total > view.data.nodes.length;
  return (
    <Card
      title="Nodes"
      aside={
        <a href="#/nodes">{isCut ? `All ${count(view.data?.total ?? 0)} nodes` : "All nodes"}</a>
      }
    >
      <Loaded view={view}>
        {({ nodes }) => (
          <ul class="node-map">
            {nodes.map((node) => (
              <li key={node.id} class={node.status[1]}>
                <div class="spread">
                  <span>
                    <a href={href(["nodes", node.id])}>{node.name}</a>{" "}
                    <span class="muted small">
                      {node.role} · {plural(node.task_count, "task")}
                    </span>
                  </span>
                  <StatusBadge status={node.status} />
                </div>
                <NodeTasks node={node} />
                <Meters node={node} usage={usage(node)} />
              </li>
            ))}
          </ul>
        )}
      </Loaded>
    </Card>
  );
}

/** Squares are a shortcut for the mouse. The node's page lists the same tasks for everyone. */
function NodeTasks({ node }: { node: MappedNode }) {
  const isNamed = node.task_count <= NAMED_TASKS_MAX;
  const hidden = node.task_count - node.tasks.length;
  return (
    <div class="node-tasks" aria-hidden={!isNamed}>
      {node.tasks.map(({ id, name, status }) => (
        <a
          key={id}
          class={`${isNamed ? "chip" : "square"} ${status[1]}`}
          href={href(["tasks", id])}
          title={`${name}: ${status[0]}`}
          tabIndex={isNamed ? undefined : -1}
        >
          {isNamed && name}
        </a>
      ))}
      {hidden > 0 && <span class="muted small">+{count(hidden)}</span>}
    </div>
  );
}

export function Nodes() {
  const usage = useUsage();
  const columns: Column<NodeRow>[] = [
    { title: "Name", cell: (node) => <a href={href(["nodes", node.id])}>{node.name}</a> },
    { title: "Status", cell: (node) => <StatusWithReason status={node.status} /> },
    { title: "Role", cell: (node) => node.role },
    { title: "Address", cell: (node) => node.address, optional: true },
    { title: "Tasks", cell: (node) => count(node.task_count) },
    ...RESOURCE_KINDS.map((kind) => ({
      title: kind.label,
      cell: (node: NodeRow) => <Meter kind={kind} {...node} usage={usage(node)} />,
      optional: true,
    })),
    { title: "Version", cell: (node) => node.version, optional: true },
  ];
  return (
    <Page title="Nodes" actions={<NewObject view="new_node" />}>
      <PagedTable label="Nodes" view="nodes" columns={columns} />
    </Page>
  );
}

export function NodePage({ id }: PageProps) {
  const view = useView<NodeDetail>("node", { id });
  const health = useView<Health>(view.data ? "health" : null, { id: view.data?.id });
  const usage = useUsage();
  const parent: [string, string] = ["Nodes", "#/nodes"];
  return (
    <ObjectPage view={view} kind="Node" parent={parent}>
      {(node) => (
        <Page
          title={node.name}
          crumbs={[parent]}
          badge={<StatusBadge status={node.status} />}
          actions={<Actions offers={node.offers} />}
        >
          {health.data?.problems.map((problem) => (
            <Notice key={problem.reason} tone={problem.tone} title={capitalize(problem.cause)}>
              {capitalize(problem.remedy)}
            </Notice>
          ))}
          <Card>
            <div class="column">
              <Facts
                items={[
                  ["Role", node.role],
                  ["Availability", node.availability],
                  ["Address", node.address],
                  ["Status changed", <Time key="since" ms={node.since_ms} />],
                  ["Engine", node.engine],
                  ["Platform", node.platform],
                  ["Version", node.version],
                  ["ID", <code key="id">{node.id}</code>],
                  ["Labels", node.labels.length > 0 ? <Codes items={node.labels} /> : null],
                  ["Taints", node.taints.length > 0 ? <Codes items={node.taints} /> : null],
                ]}
              />
              <div class="grid meters">
                <Meters node={node} usage={usage(node)} />
              </div>
            </div>
          </Card>
          <Tabs
            tabs={[
              { id: "tasks", label: "Tasks", render: () => <TaskTable node={node.id} /> },
              ...nodeTabs(node),
              ...(node.shows_loss
                ? [
                    {
                      id: "what-if",
                      label: "If it is lost",
                      render: () => <NodeLoss id={node.id} />,
                    },
                  ]
                : []),
              { id: "events", label: "Events", render: () => <EventTable object={node.id} /> },
            ]}
          />
        </Page>
      )}
    </ObjectPage>
  );
}
