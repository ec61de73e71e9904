// Configs and secrets. The server never sends a secret's value.
import { useState } from "preact/hooks";
import { Actions, NewObject, type Offer } from "../components/Actions";
import { Card, Empty, Facts, Loaded, Notice, Page, SearchBox, Time } from "../components/basics";
import { Pager, Table } from "../components/Table";
import { bytes, count } from "../format";
import { useView } from "../live";
import type { PageProps } from "../pages/types";
import { useActionCount } from "../planning";
import { href, useQuery } from "../router";
import {
  actionsColumn,
  CREATED,
  labelList,
  NONE,
  type Resource,
  STACK,
  stackLink,
  USED_BY,
  type Used,
  UsedBy,
} from "./cells";

interface File extends Resource, Used {
  family: string;
  version: number;
  /** The stored name of the newest version. Only that has offers. */
  newest: string;
  offers: Offer[];
  keys: string[];
  bytes: number;
  labels: Record<string, string>;
  entries?: { key: string; bytes: number; text: string | null; truncated: boolean }[];
}
interface Files {
  rows: File[];
  total: number;
}

const PAGE_SIZE = 50;

export const Configs = () => (
  <Page title="Configs" actions={<NewObject view="new_config" />}>
    <FileTable view="configs" label="Configs" />
  </Page>
);

export const Secrets = () => (
  <Page
    title="Secrets"
    subtitle="The dashboard never shows the values of secrets"
    actions={<NewObject view="new_secret" />}
  >
    <FileTable view="secrets" label="Secrets" />
  </Page>
);

/** It searches in the browser, because every new subscription to secrets is audited. */
function FileTable({ view, label }: { view: string; label: string }) {
  const files = useView<Files>(view);
  const [search, setSearch] = useQuery("search");
  const [wanted, setOffset] = useState(0);
  const matching = (files.data?.rows ?? []).filter((row) =>
    [row.name, ...row.keys].join(" ").toLowerCase().includes(search.toLowerCase()),
  );
  const offset = wanted < matching.length ? wanted : 0;
  const rows = matching.slice(offset, offset + PAGE_SIZE);
  return (
    <div class="card">
      <div class="toolbar">
        <SearchBox label={`Search ${view}`} value={search} onChange={setSearch} />
        {files.data && files.data.total > files.data.rows.length && (
          <span class="muted">
            Only the first {count(files.data.rows.length)} of {count(files.data.total)} are listed.
          </span>
        )}
        <Pager
          page={{ rows, offset, total: matching.length, limit: PAGE_SIZE }}
          onChange={setOffset}
        />
      </div>
      <Loaded view={files}>
        {() => (
          <Table<File>
            label={label}
            rows={rows}
            empty={search ? "Nothing matches." : undefined}
            columns={[
              {
                title: "Name",
                cell: (row) =>
                  view === "configs" ? (
                    <a class="wrap" href={href(["configs", row.name])}>
                      {row.family}
                    </a>
                  ) : (
                    <strong class="wrap">{row.family}</strong>
                  ),
              },
              { title: "Version", cell: (row) => row.version },
              STACK,
              {
                title: "Keys",
                cell: (row) => (row.keys.length ? <code>{row.keys.join(", ")}</code> : NONE),
                optional: true,
              },
              { title: "Size", cell: (row) => bytes(row.bytes), optional: true },
              USED_BY,
              CREATED,
              ...actionsColumn(rows),
            ]}
          />
        )}
      </Loaded>
    </div>
  );
}

export function Config({ id }: PageProps) {
  // After an edit the page moves on to the new version. The old one may be deleted at once.
  const [opened] = useState(useActionCount());
  const view = useView<Files>("configs", { name: id, newest: useActionCount() > opened });
  const shown = view.data?.rows[0];
  return (
    <Page
      title={shown?.family ?? id}
      crumbs={[["Configs", "#/configs"]]}
      actions={<Actions offers={shown?.offers ?? []} />}
    >
      <Loaded view={view}>
        {({ rows: [config] }) =>
          config ? (
            <>
              {config.newest !== config.name && (
                <Notice tone="info" title="This is an earlier version">
                  <a href={href(["configs", config.newest])}>Open the newest version</a>
                </Notice>
              )}
              <Card>
                <Facts
                  items={[
                    ["Version", config.version],
                    ["Stack", stackLink(config.stack)],
                    ["Created", <Time key="time" ms={config.created_at_ms} />],
                    ["Used by", <UsedBy key="users" row={config} limit={20} />],
                    ["Labels", labelList(config.labels)],
                  ]}
                />
              </Card>
              {config.entries?.map((entry) => (
                <Card
                  key={entry.key}
                  title={entry.key || "Content"}
                  aside={
                    <span class="muted small">
                      {bytes(entry.bytes)}
                      {entry.truncated && ", of which the beginning is shown"}
                    </span>
                  }
                  flush
                >
                  {entry.text ? (
                    <pre class="document" tabIndex={0}>
                      {entry.text}
                    </pre>
                  ) : (
                    <Empty>{entry.bytes ? "Binary data." : "Empty."}</Empty>
                  )}
                </Card>
              ))}
            </>
          ) : (
            <Empty>This config does not exist, or you may not read it.</Empty>
          )
        }
      </Loaded>
    </Page>
  );
}
