import { useState } from "preact/hooks";
import { Badge, Loaded, Notice, Page, SearchBox, type Tone } from "../components/basics";
import { Table } from "../components/Table";
import { capitalize } from "../format";
import { useView } from "../live";
import { useQuery } from "../router";

interface Entry {
  at_ms: number;
  user: string;
  impersonated: string;
  verb: string;
  objects: string[];
  details: string[];
  outcome: string;
  error: string;
  source: string;
  api: string;
}
interface Trail {
  rows: Entry[];
  has_older: boolean;
  warnings: string[];
}

const OUTCOMES: Record<string, Tone> = {
  succeeded: "ok",
  denied: "bad",
  failed: "warn",
  started: "info",
  unknown: "neutral",
};
const DATE = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" });
const shortUser = (user: string) => user.replace("system:serviceaccount:", "");

export function Audit() {
  const [user, setUser] = useQuery("user");
  const [object, setObject] = useQuery("object");
  const [outcome, setOutcome] = useQuery("outcome");
  /** The end time of each older page that the user has gone to. */
  const [pages, setPages] = useState<number[]>([]);
  const view = useView<Trail>("audit", { user, object, outcome, until_ms: pages.at(-1) ?? 0 });
  const changed = (set: (value: string) => void) => (value: string) => {
    set(value);
    setPages([]);
  };
  function showOlder() {
    // The next page repeats the last millisecond, which may have more entries.
    const oldest = view.data?.rows.at(-1)?.at_ms ?? 0;
    setPages([...pages, oldest === pages.at(-1) ? oldest - 1 : oldest]);
  }
  return (
    <Page title="Audit log" subtitle="Changes, logins, reads of secrets and denied requests">
      {view.data?.warnings.map((warning) => (
        <Notice key={warning} tone="warn" title={capitalize(warning)} />
      ))}
      <div class="card">
        <div class="toolbar">
          <SearchBox label="Filter by user" value={user} onChange={changed(setUser)} />
          <SearchBox label="Filter by request" value={object} onChange={changed(setObject)} />
          <select
            aria-label="Outcome"
            value={outcome}
            onChange={(event) => changed(setOutcome)(event.currentTarget.value)}
          >
            <option value="">Any outcome</option>
            {Object.keys(OUTCOMES).map((name) => (
              <option key={name} value={name}>
                {capitalize(name)}
              </option>
            ))}
          </select>
          <span class="pager">
            <button
              type="button"
              disabled={!pages.length}
              onClick={() => setPages(pages.slice(0, -1))}
            >
              Newer
            </button>
            <button type="button" disabled={!view.data?.has_older} onClick={showOlder}>
              Older
            </button>
          </span>
        </div>
        <Loaded view={view}>
          {({ rows }) => (
            <Table<Entry>
              label="Audit entries"
              rows={rows}
              columns={[
                {
                  title: "Time",
                  cell: ({ at_ms }) => (
                    <time dateTime={new Date(at_ms).toISOString()}>
                      <span class="muted">{DATE.format(at_ms)} </span>
                      {new Date(at_ms).toTimeString().slice(0, 8)}
                    </time>
                  ),
                  optional: true,
                },
                {
                  title: "User",
                  cell: (row) => (
                    <>
                      {shortUser(row.user)}
                      {row.impersonated && (
                        <div class="cell-note">as {shortUser(row.impersonated)}</div>
                      )}
                    </>
                  ),
                  optional: true,
                },
                {
                  title: "Request",
                  cell: (row) => (
                    <>
                      <strong>{row.verb}</strong> <span class="wrap">{row.objects.join(", ")}</span>
                      {row.details.length > 0 && <div class="wrap">{row.details.join(", ")}</div>}
                      <div class="cell-note phone-only">
                        {new Date(row.at_ms).toLocaleString()} · {shortUser(row.user)}
                      </div>
                      {row.error && <div class="cell-note">{row.error}</div>}
                    </>
                  ),
                },
                {
                  title: "Outcome",
                  cell: (row) => <Badge tone={OUTCOMES[row.outcome]}>{row.outcome}</Badge>,
                },
                {
                  title: "Source",
                  cell: (row) => (
                    <span class="nowrap">
                      {row.source} <span class="muted small">{row.api}</span>
                    </span>
                  ),
                  optional: true,
                },
              ]}
            />
          )}
        </Loaded>
      </div>
    </Page>
  );
}
