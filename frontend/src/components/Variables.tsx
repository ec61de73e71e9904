// The names of the variables that a stack stores.
import { useView } from "../live";
import { actionsColumn } from "../resources/cells";
import { Actions, type Offer, useActionCount } from "./Actions";
import { Card, Loaded } from "./basics";
import { type Column, Table } from "./Table";

interface Variable {
  /** Its name. */
  id: string;
  readable: boolean;
  offers: Offer[];
}

const COLUMNS: Column<Variable>[] = [
  { title: "Name", cell: (row) => <code class="wrap">{row.id}</code> },
  {
    title: "Used by",
    cell: (row) => (row.readable ? "All deployments" : "Commits only"),
    optional: true,
  },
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
