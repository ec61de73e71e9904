import { ChevronLeft, ChevronRight } from "lucide";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { count } from "../format";
import { type Params, useView } from "../live";
import { useQuery } from "../router";
import { Empty, Icon, Loaded, SearchBox } from "./basics";

export interface Column<Row> {
  title: string;
  cell: (row: Row) => ComponentChildren;
  /** Hidden on a phone. */
  optional?: boolean;
}

interface TableProps<Row> {
  /** The accessible name; unique on its page. */
  label: string;
  columns: Column<Row>[];
  empty?: ComponentChildren;
}

/** On a phone, each row is a block: its first cell, and below it the others with their titles. */
export function Table<Row>({ label, columns, rows, empty }: TableProps<Row> & { rows: Row[] }) {
  if (!rows.length) return <Empty>{empty ?? `No ${label.toLowerCase()}.`}</Empty>;
  const classOf = (column: Column<Row>) => (column.optional ? "optional" : undefined);
  return (
    <section class="scroll" aria-label={label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {columns.map((column) => (
              <th key={column.title} scope="col" class={classOf(column)}>
                {column.title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            <tr key={(row as { id?: string }).id ?? index}>
              {columns.map((column) => (
                <td key={column.title} class={classOf(column)} data-title={column.title}>
                  <div class="cell">{column.cell(row)}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

/** The result of `paged` in swarmpy/dashboard/views.py. */
export interface Paged<Row> {
  rows: Row[];
  total: number;
  offset: number;
  limit: number;
  /** Why rows may be missing. */
  warnings?: string[];
}

/** A live table that the server searches and pages. `filters` are shown beside the search field. */
export function PagedTable<Row>(
  props: TableProps<Row> & { view: string; params?: Params; filters?: ComponentChildren },
) {
  const [search, setSearch] = useQuery("search");
  const [offset, setOffset] = useState(0);
  const view = useView<Paged<Row>>(props.view, { ...props.params, search, offset });
  return (
    <div class="card">
      <div class="toolbar">
        <SearchBox
          label={`Search ${props.label.toLowerCase()}`}
          value={search}
          onChange={(text) => {
            setSearch(text);
            setOffset(0);
          }}
        />
        {props.filters}
        {view.data && <Pager page={view.data} onChange={setOffset} />}
      </div>
      <Warnings texts={view.data?.warnings ?? []} />
      <Loaded view={view}>
        {({ rows }) => (
          <Table {...props} rows={rows} empty={search ? "Nothing matches." : props.empty} />
        )}
      </Loaded>
    </div>
  );
}

/** Says below a toolbar why results may be incomplete. */
export function Warnings({ texts }: { texts: string[] }) {
  return (
    <>
      {texts.map((text) => (
        <p key={text} class="toolbar-warning">
          Warning: {text}
        </p>
      ))}
    </>
  );
}

/** The buttons are not `disabled`, because one that is would lose the keyboard's focus. */
export function Pager(props: { page: Paged<unknown>; onChange: (offset: number) => void }) {
  const { offset, limit, total } = props.page;
  if (total <= limit) return <span class="pager">{count(total)} total</span>;
  const end = Math.min(total, offset + limit);
  return (
    <span class="pager">
      {count(offset + 1)}–{count(end)} of {count(total)}
      <button
        type="button"
        aria-label="Previous page"
        aria-disabled={offset === 0}
        onClick={() => offset > 0 && props.onChange(offset - limit)}
      >
        <Icon of={ChevronLeft} />
      </button>
      <button
        type="button"
        aria-label="Next page"
        aria-disabled={end === total}
        onClick={() => end < total && props.onChange(end)}
      >
        <Icon of={ChevronRight} />
      </button>
    </span>
  );
}

/** A checkbox whose state is the URL's query parameter `name`. */
export function Toggle({ name, label }: { name: string; label: string }) {
  const [value, setValue] = useQuery(name);
  return (
    <label class="check">
      <input type="checkbox" checked={Boolean(value)} onChange={() => setValue(value ? "" : "1")} />
      {label}
    </label>
  );
}
