import { Actions, type Offer } from "../components/Actions";
import { Badge, Card, Facts, Loaded, Page, Time, type Tone } from "../components/basics";
import { PagedTable, Table } from "../components/Table";
import { capitalize, duration } from "../format";
import { useView } from "../live";
import type { PageProps } from "../pages/types";
import { href } from "../router";
import { labelList, NONE, STACK, stackLink } from "./cells";

interface Run {
  id: string;
  name: string;
  state: string;
  tone: Tone;
  message: string;
  manual: boolean;
  started_at_ms: number;
  ended_at_ms: number;
}
interface Summary {
  id: string;
  name: string;
  stack: string;
  schedule: string;
  time_zone: string;
  inactive: string;
  next_ms: number;
  active: number;
  last: Run | null;
  offers: Offer[];
}
interface Details extends Summary {
  images: string[];
  command: string[];
  concurrency: string;
  labels: Record<string, string>;
  runs: Run[];
}

const nextRun = (job: Summary) =>
  job.inactive ? <Badge tone="warn">{job.inactive}</Badge> : <Time ms={job.next_ms} />;

const schedule = (job: Summary) => (
  <>
    <code class="nowrap">{job.schedule}</code> <span class="muted small">{job.time_zone}</span>
  </>
);

export function CronJobs() {
  return (
    <Page title="Cron jobs">
      <PagedTable<Summary>
        view="cron_jobs"
        label="Cron jobs"
        columns={[
          { title: "Name", cell: (job) => <a href={href(["cronjobs", job.name])}>{job.name}</a> },
          STACK,
          { title: "Schedule", cell: schedule, optional: true },
          {
            title: "Last run",
            cell: ({ last }) =>
              last ? (
                <div class="row">
                  <Badge tone={last.tone}>{last.state}</Badge>
                  <span class="muted small">
                    <Time ms={last.started_at_ms} />
                  </span>
                </div>
              ) : (
                <span class="muted">Never</span>
              ),
          },
          { title: "Next run", cell: nextRun },
          {
            title: "Actions",
            cell: (job) => (job.offers.length ? <Actions offers={job.offers} /> : NONE),
            optional: true,
          },
        ]}
      />
    </Page>
  );
}

export function CronJob({ id }: PageProps) {
  const view = useView<Details>("cron_job", { name: id });
  return (
    <Page
      title={view.data?.name ?? id}
      crumbs={[["Cron jobs", "#/cronjobs"]]}
      actions={view.data && <Actions offers={view.data.offers} />}
    >
      <Loaded view={view}>
        {(job) => (
          <>
            <Card>
              <Facts
                items={[
                  ["Schedule", schedule(job)],
                  ["Next run", nextRun(job)],
                  ["Concurrent runs", capitalize(job.concurrency)],
                  ["Stack", stackLink(job.stack)],
                  ["Image", job.images.join(", ")],
                  ["Command", job.command.length > 0 && <code>{job.command.join(" ")}</code>],
                  ["Labels", labelList(job.labels)],
                ]}
              />
            </Card>
            <Card title="Runs" flush>
              <Table<Run>
                label="Runs"
                rows={job.runs}
                empty="It has not run yet."
                columns={[
                  {
                    title: "Run",
                    cell: (run) => <a href={href(["services", run.name])}>{run.name}</a>,
                  },
                  {
                    title: "State",
                    cell: (run) => (
                      <>
                        <Badge tone={run.tone}>{run.state}</Badge>
                        {run.message && <div class="cell-note">{run.message}</div>}
                      </>
                    ),
                  },
                  { title: "Started", cell: (run) => <Time ms={run.started_at_ms} /> },
                  {
                    title: "Duration",
                    cell: (run) =>
                      run.ended_at_ms ? duration(run.ended_at_ms - run.started_at_ms) : NONE,
                    optional: true,
                  },
                  {
                    title: "Trigger",
                    cell: (run) => (run.manual ? "Manual" : "Schedule"),
                    optional: true,
                  },
                  {
                    title: "Output",
                    cell: (run) => <a href={href(["services", run.name], { tab: "logs" })}>Logs</a>,
                    optional: true,
                  },
                ]}
              />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
