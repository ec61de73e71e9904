import { Actions, type Offer } from "../components/Actions";
import { Card, Loaded, Page, Time } from "../components/basics";
import { type Column, Table } from "../components/Table";
import { useView } from "../live";
import { useActionCount } from "../planning";
import { actionsColumn } from "./cells";

interface Login {
  id: string;
  name: string;
  username: string;
  updated_at_ms: number;
  offers: Offer[];
}

const COLUMNS: Column<Login>[] = [
  { title: "Registry", cell: (row) => <strong class="wrap">{row.name}</strong> },
  { title: "User name", cell: (row) => <span class="wrap">{row.username}</span> },
  { title: "Changed", cell: (row) => <Time ms={row.updated_at_ms} />, optional: true },
];

export function Registries() {
  const view = useView<{ rows: Login[]; offers: Offer[] }>("registries", {
    after: useActionCount(),
  });
  return (
    <Page
      title="Registries"
      subtitle="The logins with which nodes pull private images"
      actions={<Actions offers={view.data?.offers ?? []} primary />}
    >
      <Card flush>
        <Loaded view={view}>
          {({ rows }) => (
            <Table
              label="Registry logins"
              columns={[...COLUMNS, ...actionsColumn(rows)]}
              rows={rows}
              empty="No logins. Public images need none."
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
