import { Actions, type Offer } from "../components/Actions";
import { Card, Facts, Notice, ObjectPage, Page, Time } from "../components/basics";
import { History } from "../components/History";
import {
  Bar,
  Codes,
  describeResources,
  type Endpoint,
  Endpoints,
  Replicas,
  type Resources,
  type Status,
  StatusBadge,
  StatusWithReason,
} from "../components/status";
import { type Column, PagedTable } from "../components/Table";
import { Tabs } from "../components/Tabs";
import { capitalize, count, words } from "../format";
import { useView } from "../live";
import { href } from "../router";
import { Configuration } from "./Configuration";
import { EventTable } from "./Events";
import { LastOutput, Placement, TaskTable } from "./Tasks";
import { type ServiceRef, serviceTabs } from "./tabs";
import type { Health, PageProps } from "./types";

interface ServiceRow {
  id: string;
  name: string;
  stack: string;
  kind: string;
  status: Status;
  ready: number;
  wanted: number;
  images: string[];
  endpoints: Endpoint[];
}
interface ActiveCanary {
  percent: number;
  running: boolean;
  elapsed_s: number;
  duration_s: number;
  new: string;
  old: string;
  too_few: boolean;
}
interface Rollout {
  canary: ActiveCanary | { result: string } | null;
  state: string;
  message: string;
  at_ms: number;
  /** Set while the rollout is unfinished. */
  total?: number;
  updated?: number;
  slots: { id: string; name: string; status: Status }[];
}
interface ServiceDetail extends ServiceRow, ServiceRef {
  revision: number;
  created_at_ms: number;
  cron_job: string;
  reserved: Resources;
  limits: Resources;
  constraints: string[];
  networks: string[];
  failure: {
    id: string;
    name: string;
    node: string;
    reason: string;
    at_ms: number;
    started: boolean;
  } | null;
  rollout: Rollout | null;
  can_explain: boolean;
  offers: Offer[];
}

const COLUMNS: Column<ServiceRow>[] = [
  {
    title: "Service",
    cell: (row) => (
      <>
        <a href={href(["services", row.name])}>{row.name}</a>
        <div class="muted small">{row.kind}</div>
      </>
    ),
  },
  { title: "Status", cell: (row) => <StatusWithReason status={row.status} /> },
  { title: "Replicas", cell: (row) => <Replicas {...row} /> },
  { title: "Image", cell: (row) => <Codes items={row.images} />, optional: true },
  {
    title: "Ports and routes",
    cell: (row) => <Endpoints endpoints={row.endpoints} />,
    optional: true,
  },
];

export function ServiceTable({ stack = "" }: { stack?: string }) {
  return <PagedTable label="Services" view="services" params={{ stack }} columns={COLUMNS} />;
}

export function Services() {
  return (
    <Page title="Services">
      <ServiceTable />
    </Page>
  );
}

/** The health summary gives the cause once it has one; until then the service's own status does. */
function Problems({ service }: { service: ServiceDetail }) {
  const { failure, status, can } = service;
  const all = useView<Health>("health", { id: service.id }).data?.problems ?? [];
  const shownElsewhere = [failure && "TasksFailing", service.rollout?.total && "RolloutPaused"];
  const problems = all.filter((problem) => !shownElsewhere.includes(problem.reason));
  return (
    <>
      {failure && (
        <Notice tone="bad" title={`${failure.name} failed: ${failure.reason}`}>
          <p>
            {failure.node && `On ${failure.node}, `}
            <Time ms={failure.at_ms} />.{" "}
            <a
              href={href(["tasks", failure.id], { tab: failure.started && can.logs ? "logs" : "" })}
            >
              Open the failed task
            </a>
          </p>
          {failure.started && can.logs && <LastOutput id={failure.id} />}
        </Notice>
      )}
      {problems.map((problem) => (
        <Notice key={problem.reason} tone={problem.tone} title={words(problem.reason)}>
          {problem.cause}
        </Notice>
      ))}
      {!failure && !problems.length && status[1] !== "info" && status[2] && (
        <Notice tone={status[1]} title={capitalize(status[0])}>
          {status[2]}
        </Notice>
      )}
    </>
  );
}

function CanaryProgress({ canary }: { canary: ActiveCanary }) {
  const { percent, running, elapsed_s, duration_s, too_few } = canary;
  return (
    <Card
      title={`Canary: ${percent}% of requests`}
      aside={
        <span class="muted">
          {running ? `${count(elapsed_s)} of ${count(duration_s)} s` : "Waiting for a new task"}
        </span>
      }
    >
      <div class="column">
        <Bar value={elapsed_s} max={duration_s} tone="info" />
        <Facts
          items={[
            ["5xx responses from new tasks", canary.new],
            ["5xx responses from old tasks", canary.old],
          ]}
        />
        {running && too_few && <p class="muted">Too few requests for a verdict so far.</p>}
      </div>
    </Card>
  );
}

function RolloutProgress({ rollout }: { rollout: Rollout }) {
  const { state, message, updated = 0, total = 0, slots } = rollout;
  return (
    <Card
      title={`Rollout: ${state}`}
      aside={
        <span class="muted">
          {count(updated)} of {count(total)} tasks done
        </span>
      }
    >
      <div class="column">
        <Bar value={updated} max={total} tone={state === "paused" ? "warn" : "info"} />
        {message && <p class="wrap">{message}</p>}
        <ul class="slots">
          {slots.map(({ id, name, status }) => (
            <li key={id} class="spread" title={status[2]}>
              <a href={href(["tasks", id])}>{name}</a>
              <StatusBadge status={status} />
            </li>
          ))}
        </ul>
        {total > slots.length && <p class="muted">And {count(total - slots.length)} more.</p>}
      </div>
    </Card>
  );
}

function Summary({ service }: { service: ServiceDetail }) {
  const { rollout, images, endpoints, constraints, cron_job } = service;
  return (
    <Card>
      <Facts
        items={[
          ["Replicas", <Replicas key="replicas" {...service} />],
          ["Image", images.length > 0 ? <Codes items={images} /> : null],
          ["Ports and routes", endpoints.length > 0 ? <Endpoints endpoints={endpoints} /> : null],
          ["Type", service.kind],
          ["Revision", service.revision],
          [
            "Last rollout",
            rollout && !rollout.total && (
              <>
                {rollout.state}, <Time ms={rollout.at_ms} />
              </>
            ),
          ],
          [
            "Last canary",
            rollout?.canary && "result" in rollout.canary && capitalize(rollout.canary.result),
          ],
          ["Cron job", cron_job && <a href={href(["cronjobs", cron_job])}>{cron_job}</a>],
          ["Reserved per task", describeResources(service.reserved)],
          ["Limits per task", describeResources(service.limits)],
          ["Constraints", constraints.length > 0 ? <Codes items={constraints} /> : null],
          ["Networks", service.networks.join(", ")],
          ["Created", <Time key="created" ms={service.created_at_ms} />],
        ]}
      />
    </Card>
  );
}

export function ServicePage({ id }: PageProps) {
  const parent: [string, string] = ["Services", "#/services"];
  return (
    <ObjectPage view={useView<ServiceDetail>("service", { id })} kind="Service" parent={parent}>
      {(service) => (
        <Page
          title={service.name}
          crumbs={
            service.stack
              ? [
                  ["Stacks", "#/stacks"],
                  [service.stack, href(["stacks", service.stack])],
                ]
              : [parent]
          }
          badge={<StatusBadge status={service.status} />}
          actions={<Actions offers={service.offers} />}
        >
          <Problems service={service} />
          <Summary service={service} />
          {service.rollout?.canary && "percent" in service.rollout.canary && (
            <CanaryProgress canary={service.rollout.canary} />
          )}
          {service.rollout?.total ? <RolloutProgress rollout={service.rollout} /> : null}
          <Tabs
            tabs={[
              { id: "tasks", label: "Tasks", render: () => <TaskTable service={service.id} /> },
              ...serviceTabs(service),
              {
                id: "configuration",
                label: "Configuration",
                render: () => <Configuration id={service.id} />,
              },
              service.can.get && {
                id: "history",
                label: "History",
                render: () => <History view="service_history" id={service.id} />,
              },
              service.can_explain && {
                id: "placement",
                label: "Placement",
                render: () => <Placement id={service.id} />,
              },
              { id: "events", label: "Events", render: () => <EventTable object={service.name} /> },
            ]}
          />
        </Page>
      )}
    </ObjectPage>
  );
}
