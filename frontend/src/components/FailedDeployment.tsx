import { capitalize } from "../format";
import { useView } from "../live";
import { Card } from "./basics";
import { type Column, Table } from "./Table";

type Row = [service: string, version: string, reason: string];
interface Report {
  revision: number;
  rows: Row[];
  not_restored: string;
  next_step: string;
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
      <div class="card-body">
        {report.not_restored && <p>Still as deployed: {report.not_restored}</p>}
        <p>
          <strong>Next step:</strong> {report.next_step}
        </p>
      </div>
    </Card>
  );
}
