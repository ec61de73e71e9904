// Table cells that several lists share.
import { Actions, type Offer } from "../components/Actions";
import { Time } from "../components/basics";
import type { Column } from "../components/Table";
import { href } from "../router";

export interface Resource {
  id: string;
  name: string;
  stack: string;
  created_at_ms: number;
}
export interface Used {
  used_by: string[];
  users: number;
}

export const NONE = <span class="muted">–</span>;

export const stackLink = (stack: string) => stack && <a href={href(["stacks", stack])}>{stack}</a>;

export function UsedBy({ row, limit = 3 }: { row: Used; limit?: number }) {
  if (!row.users) return <span class="muted">No service</span>;
  const shown = row.used_by.slice(0, limit);
  return (
    <div class="row">
      {shown.map((name) => (
        <a key={name} href={href(["services", name])}>
          {name}
        </a>
      ))}
      {row.users > shown.length && <span class="muted">and {row.users - shown.length} more</span>}
    </div>
  );
}

export const NAME: Column<Resource> = {
  title: "Name",
  cell: (row) => <strong>{row.name}</strong>,
};
export const STACK: Column<{ stack: string }> = {
  title: "Stack",
  cell: (row) => stackLink(row.stack) || NONE,
  optional: true,
};
export const USED_BY: Column<Used> = { title: "Used by", cell: (row) => <UsedBy row={row} /> };
export const CREATED: Column<Resource> = {
  title: "Created",
  cell: (row) => <Time ms={row.created_at_ms} />,
  optional: true,
};

/** Returns no column if no row has an action. */
export const actionsColumn = (rows: { offers: Offer[] }[]): Column<{ offers: Offer[] }>[] =>
  rows.some((row) => row.offers.length)
    ? [{ title: "Actions", cell: (row) => <Actions offers={row.offers} /> }]
    : [];

export const labelList = (labels: Record<string, string>) =>
  Object.entries(labels).map(([key, value]) => (
    <div key={key} class="mono">
      {key}={value}
    </div>
  ));
