// The restore points of a stack.
import { capitalize } from "../format";
import { Actions, type Offer } from "./Actions";
import { Notice, Time } from "./basics";
import { type Column, PagedTable } from "./Table";

export interface BackupSummary {
  name: string;
  /** The newest restore point. The list is loaded again when it changes. */
  last_id: string;
  /** The point that the last restore has saved. It also reloads the list. */
  undo_id: string;
  error: string;
  /** The offer to restore a point, if the user may. It lacks the point. */
  restore_offers: Offer[];
  offers: Offer[];
}

interface RestorePoint {
  id: string;
  at_ms: number;
  trigger: string;
  revision: number;
  data: string[];
}

const COLUMNS: Column<RestorePoint>[] = [
  { title: "ID", cell: (row) => <code>{row.id}</code> },
  { title: "Time", cell: (row) => <Time ms={row.at_ms} /> },
  { title: "Trigger", cell: (row) => capitalize(row.trigger), optional: true },
  { title: "Revision", cell: (row) => row.revision, optional: true },
  { title: "Data", cell: (row) => row.data.join(", "), optional: true },
];

export function RestorePoints(summary: BackupSummary) {
  const { name, last_id, undo_id, error, offers, restore_offers } = summary;
  const offersFor = (point: string) =>
    restore_offers.map((offer) => ({ ...offer, params: { ...offer.params, point } }));
  const restore: Column<RestorePoint> = {
    title: "Actions",
    cell: (row) => <Actions offers={offersFor(row.id)} />,
  };
  return (
    <>
      {error && (
        <Notice tone="warn" title="The volumes are backed up separately">
          <p>{capitalize(error)}</p>
        </Notice>
      )}
      <PagedTable
        label="Restore points"
        view="restore_points"
        params={{ name, last_id, undo_id }}
        columns={restore_offers.length ? [...COLUMNS, restore] : COLUMNS}
        filters={<Actions offers={offers} />}
      />
    </>
  );
}
