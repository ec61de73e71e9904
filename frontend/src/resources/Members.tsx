import { Actions, NewObject, type Offer } from "../components/Actions";
import { Page, Time } from "../components/basics";
import { type Status, StatusBadge } from "../components/status";
import { type Column, PagedTable } from "../components/Table";
import { userName } from "../format";
import { useActionCount } from "../planning";
import { NONE, stackLink } from "./cells";

interface Member {
  id: string;
  name: string;
  stack: string;
  roles: string[];
  status: Status;
  /** Of the credential, or else of the invitation. */
  expires_at_ms: number;
  added_by: string;
  offers: Offer[];
}

const COLUMNS: Column<Member>[] = [
  {
    title: "Name",
    cell: (row) => (
      <>
        <strong class="wrap">{row.name}</strong>
        <div class="phone-only muted small">in {row.stack}</div>
      </>
    ),
  },
  { title: "Namespace", cell: (row) => stackLink(row.stack), optional: true },
  { title: "Role", cell: (row) => row.roles.join(", ") || NONE },
  { title: "Status", cell: (row) => <StatusBadge status={row.status} /> },
  { title: "Expires", cell: (row) => <Time ms={row.expires_at_ms} />, optional: true },
  { title: "Added by", cell: (row) => userName(row.added_by), optional: true },
  { title: "Actions", cell: (row) => <Actions offers={row.offers} /> },
];

export function Members() {
  return (
    <Page
      title="Members"
      subtitle="People and pipelines that have a role in a namespace"
      actions={<NewObject view="new_member" />}
    >
      <PagedTable
        label="Members"
        view="members"
        params={{ after: useActionCount() }}
        columns={COLUMNS}
      />
    </Page>
  );
}
