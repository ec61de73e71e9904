import { capitalize } from "../format";
import { useView } from "../live";
import { LastOutput } from "../pages/Tasks";
import { href } from "../router";
import { Actions, type Offer } from "./Actions";
import { Card } from "./basics";
import { type Column, Table } from "./Table";

type Row = [service: string, version: string, reason: string];
interface Failure {
  service: string;
  task: { id: string; name: string } | null;
  is_unplaceable: boolean;
}
interface Report {
  revision: number;
  rows: Row[];
  failures: Failure[];
  can_read_logs: boolean;
  not_restored: string;
  next_step: string;
  offers: Offer[];
}

const COLUMNS: Column<Row>[] = [
  { title: "Service", cell: ([service]) => service },
  { title: "Runs", cell: ([, version]) => version },
  { title: "Why", cell: ([, , reason]) => <span class="cause">{capitalize(reason)}</span> },
];

/** What a stack runs after its newest deployment has failed. Otherwise it renders nothing. */
export function FailedDeployment({ id }: { id: string }) {
  const report = useView<{ report: Report | null }>("failed_deployment", { id }).data?.report;
  if (!report) return null;
  return (
    <Card title={`The deployment of revision ${report.revision} has failed`} flush>
      {report.rows.length > 0 && <Table label="What runs" columns={COLUMNS} rows={report.rows} />}
      <div class="card-body column">
        {report.failures.map((failure) => (
          <FailedService key={failure.service} {...failure} hasLogs={report.can_read_logs} />
        ))}
        {report.not_restored && <p>Still as deployed: {report.not_restored}</p>}
        <p>
          <strong>Next step:</strong> {report.next_step}
        </p>
        <Actions offers={report.offers} />
      </div>
    </Card>
  );
}

function FailedService({ service, task, is_unplaceable, hasLogs }: Failure & { hasLogs: boolean }) {
  const tab = is_unplaceable ? "placement" : "";
  return (
    <div>
      <p class="links">
        <a href={href(["services", service], { tab })}>Open {service}</a>
        {task && hasLogs && (
          <a href={href(["tasks", task.id], { tab: "logs" })}>Logs of {task.name}</a>
        )}
      </p>
      {task && hasLogs && <LastOutput id={task.id} />}
    </div>
  );
}
