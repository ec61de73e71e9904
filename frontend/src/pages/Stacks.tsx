import { Pencil, Plus } from "lucide";
import { Actions, NewObject, type Offer } from "../components/Actions";
import { Badge, Card, Facts, Icon, Notice, ObjectPage, Page, Time } from "../components/basics";
import { FailedDeployment } from "../components/FailedDeployment";
import { Commits, History } from "../components/History";
import { type BackupSummary, RestorePoints } from "../components/RestorePoints";
import { Replicas, type Status, StatusBadge } from "../components/status";
import { type Column, PagedTable } from "../components/Table";
import { Tabs } from "../components/Tabs";
import { StoredVariables } from "../components/Variables";
import { EditStack, NewStack } from "../editor/StackEditor";
import { capitalize, count, userName } from "../format";
import { useView } from "../live";
import { StackLogs } from "../observe/Logs";
import { NONE } from "../resources/cells";
import { href, useRoute } from "../router";
import { EventTable } from "./Events";
import { ServiceTable } from "./Services";
import type { Access, PageProps } from "./types";

interface StackRow {
  id: string;
  name: string;
  status: Status;
  services: number;
  ready: number;
  wanted: number;
  created_at_ms: number;
}
/** A restore that is running or has just ended. */
interface Restore {
  status: Status;
  offers: Offer[];
}
interface StackDetail extends StackRow {
  objects: Record<keyof typeof OBJECT_LABELS, string[]>;
  can_deploy: boolean;
  /** It is only a namespace so far, and the user may deploy its first file. */
  can_create: boolean;
  can_read_logs: boolean;
  can_list_variables: boolean;
  offers: Offer[];
  has_history: boolean;
  backup: BackupSummary | null;
  restore: Restore | null;
  follows_git: boolean;
  notices: Status[];
}

const OBJECT_LABELS = {
  cronjobs: "Cron jobs",
  routes: "Routes",
  volumes: "Volumes",
  networks: "Networks",
};

interface Deployment {
  at_ms: number;
  commit: string;
  by: string;
  failed: boolean;
}

function LastDeployment({ deployment }: { deployment?: Deployment }) {
  if (!deployment) return NONE;
  return (
    <>
      <div class="row">
        <Time ms={deployment.at_ms} />
        {deployment.commit && <code title="Commit">{deployment.commit}</code>}
        {deployment.failed && <Badge tone="bad">failed</Badge>}
      </div>
      {deployment.by && <div class="cell-note">by {userName(deployment.by)}</div>}
    </>
  );
}

const columns = (deployments: Record<string, Deployment> = {}): Column<StackRow>[] => [
  { title: "Stack", cell: (row) => <a href={href(["stacks", row.name])}>{row.name}</a> },
  { title: "Status", cell: (row) => <StatusBadge status={row.status} /> },
  { title: "Services", cell: (row) => count(row.services), optional: true },
  { title: "Replicas", cell: (row) => <Replicas {...row} /> },
  { title: "Last deployment", cell: (row) => <LastDeployment deployment={deployments[row.id]} /> },
  { title: "Created", cell: (row) => <Time ms={row.created_at_ms} />, optional: true },
];

export function Stacks() {
  const access = useView<Access>("access").data;
  const last = useView<{ deployments: Record<string, Deployment> }>("last_deployments").data;
  if (useRoute().query.has("new")) return <NewStack />;
  return (
    <Page
      title="Stacks"
      subtitle="Compose stacks and Kubernetes namespaces"
      actions={
        access?.deploy && (
          <div class="actions">
            <NewObject view="new_git_stack" primary={false} />
            <a class="button primary" href="#/stacks?new=1">
              <Icon of={Plus} />
              New stack
            </a>
          </div>
        )
      }
    >
      <PagedTable label="Stacks" view="stacks" columns={columns(last?.deployments)} />
    </Page>
  );
}

export function StackPage({ id, path }: PageProps) {
  if (path[1] === "edit") return <EditStack name={id} />;
  return <Stack id={id} />;
}

function RestoreNotice({ status: [label, tone, reason], offers }: Restore) {
  return (
    <Notice tone={tone} title={label}>
      <div class="spread">
        <p>{capitalize(reason)}</p>
        <Actions offers={offers} />
      </div>
    </Notice>
  );
}

function objectLinks(page: string, names: string[]) {
  return (
    names.length > 0 && (
      <span class="row">
        {names.map((name) => (
          <a
            key={name}
            href={page === "cronjobs" ? href([page, name]) : href([page], { search: name })}
          >
            {name}
          </a>
        ))}
      </span>
    )
  );
}

function Stack({ id }: { id: string }) {
  const parent: [string, string] = ["Stacks", "#/stacks"];
  return (
    <ObjectPage view={useView<StackDetail>("stack", { id })} kind="Stack" parent={parent}>
      {(stack) => (
        <Page
          title={stack.name}
          crumbs={[parent]}
          badge={<StatusBadge status={stack.status} />}
          actions={
            <div class="actions">
              {stack.can_create && (
                <a class="button primary" href={href(["stacks"], { new: "1", name: stack.name })}>
                  <Icon of={Plus} />
                  Deploy a file
                </a>
              )}
              {stack.can_deploy && (
                <a class="button primary" href={href(["stacks", stack.name, "edit"])}>
                  <Icon of={Pencil} />
                  Edit
                </a>
              )}
              <Actions offers={stack.offers} />
            </div>
          }
        >
          {stack.restore && <RestoreNotice {...stack.restore} />}
          {stack.has_history && <FailedDeployment id={stack.id} />}
          {stack.notices.map(([label, tone, reason]) => (
            <Notice key={label} tone={tone} title={capitalize(label)}>
              <p>{capitalize(reason)}</p>
              <a href={href(["stacks", stack.name], { tab: "commits" })}>Show the commits</a>
            </Notice>
          ))}
          <Card>
            <Facts
              items={[
                ["Replicas", <Replicas key="replicas" {...stack} />],
                ["Created", <Time key="created" ms={stack.created_at_ms} />],
                ...Object.entries(OBJECT_LABELS).map(
                  ([page, label]): [string, ReturnType<typeof objectLinks>] => [
                    label,
                    objectLinks(page, stack.objects[page as keyof typeof OBJECT_LABELS]),
                  ],
                ),
              ]}
            />
          </Card>
          <Tabs
            tabs={[
              {
                id: "services",
                label: "Services",
                render: () => <ServiceTable stack={stack.id} />,
              },
              stack.can_read_logs && {
                id: "logs",
                label: "Logs",
                render: () => <StackLogs id={stack.id} />,
              },
              { id: "events", label: "Events", render: () => <EventTable object={stack.id} /> },
              stack.follows_git && {
                id: "commits",
                label: "Commits",
                render: () => <Commits id={stack.id} />,
              },
              stack.has_history && {
                id: "history",
                label: "History",
                render: () => <History view="stack_history" id={stack.id} />,
              },
              stack.can_list_variables && {
                id: "variables",
                label: "Variables",
                render: () => <StoredVariables name={stack.name} />,
              },
              stack.backup !== null && {
                id: "restore-points",
                label: "Restore points",
                render: () => stack.backup && <RestorePoints {...stack.backup} />,
              },
            ]}
          />
        </Page>
      )}
    </ObjectPage>
  );
}
