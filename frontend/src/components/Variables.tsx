// The names of the variables that a stack stores.
import { useView } from "../live";
import { useActionCount } from "../planning";
import { actionsColumn } from "../resources/cells";
import { Actions, type Offer } from "./Actions";
import { Badge, Card, Loaded } from "./basics";
import { type Column, Table } from "./Table";

const UNAPPLIED = { changed: "not applied yet", removed: "removed, not applied yet" };

interface Variable {
  /** Its name. */
  id: string;
  readable?: boolean;
  /** How it differs from the value that runs, or "". */
  unapplied: "" | keyof typeof UNAPPLIED;
  offers: Offer[];
}

function usedBy({ readable, unapplied }: Variable) {
  if (unapplied === "removed") return "The tasks that run now";
  return readable ? "All deployments" : "Commits only";
}

const COLUMNS: Column<Variable>[] = [
  {
    title: "Name",
    cell: (row) => (
      <div class="row">
        <code class="wrap">{row.id}</code>
        {row.unapplied && <Badge tone="warn">{UNAPPLIED[row.unapplied]}</Badge>}
      </div>
    ),
  },
  { title: "Used by", cell: usedBy, optional: true },
];

export function StoredVariables({ name }: { name: string }) {
  const params = { name, after: useActionCount() };
  const view = useView<{ rows: Variable[]; offers: Offer[] }>("stack_variables", params);
  return (
    <Card title="Stored variables" aside={<Actions offers={view.data?.offers ?? []} />} flush>
      <Loaded view={view}>
        {({ rows }) => (
          <Table
            label="Variables"
            columns={[...COLUMNS, ...actionsColumn(rows)]}
            rows={rows}
            empty="No variables. Stored variables take the place of a .env file in each deployment."
          />
        )}
      </Loaded>
    </Card>
  );
}
