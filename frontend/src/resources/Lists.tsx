// The lists of volumes, networks and routes.
import { useState } from "preact/hooks";
import { Badge, ErrorNotice, Page, Time } from "../components/basics";
import { type Column, PagedTable } from "../components/Table";
import { bytes, capitalize, count } from "../format";
import { nowMs, useFirstMessage } from "../live";
import { href } from "../router";
import { CREATED, NAME, NONE, type Resource, STACK, USED_BY, type Used } from "./cells";

interface Volume extends Resource, Used {
  scope: string;
  driver: string;
  nodes: string[];
  removing: boolean;
  backup: Copy | null;
  standby: Copy | null;
}

/** A volume's last backup, or its standby copy. */
interface Copy {
  at_ms: number;
  where: string;
  problem: { reason: string; cause: string; critical: boolean } | null;
}

function CopyCell({ copy }: { copy: Copy | null }) {
  if (!copy) return NONE;
  const { at_ms, where, problem } = copy;
  return (
    <div>
      {at_ms ? <Time ms={at_ms} /> : "None yet"}
      {where && <div class="muted">{where}</div>}
      {problem && (
        <span title={problem.cause}>
          <Badge tone={problem.critical ? "bad" : "warn"}>{problem.reason}</Badge>
        </span>
      )}
    </div>
  );
}

const SCOPES: Record<string, string> = {
  bound: "Bound to a node",
  node: "One per node",
  pinned: "Pinned to a node",
  plain: "Plain",
  slot: "One per replica",
};

/** The disk space of one node's copy. With an `error`, it is unknown or too small. */
interface Size {
  node: string;
  bytes: number;
  pool: boolean;
  error: string;
}
interface Measurement {
  /** The IDs of the volumes, largest first. */
  largest: string;
  sizes: Record<string, Size[]>;
}

function totalSize(sizes: Size[]): string {
  const total = sizes.reduce((sum, size) => sum + size.bytes, 0);
  if (!sizes.some((size) => size.error)) return bytes(total);
  return total ? `At least ${bytes(total)}` : "Unknown";
}

function SizeCell({ sizes }: { sizes?: Size[] }) {
  if (!sizes) return NONE;
  const details = sizes.filter((size) => sizes.length > 1 || size.pool || size.error);
  return (
    <>
      <strong class="size">{totalSize(sizes)}</strong>
      {details.map((size) => (
        <div key={size.node} class={size.error ? "cell-note bad" : "cell-note"}>
          {size.node && `${size.node}: `}
          {size.error || bytes(size.bytes)}
          {size.pool && " (pool)"}
        </div>
      ))}
    </>
  );
}

export function Volumes() {
  const [round, setRound] = useState(0);
  const { data, error } = useFirstMessage<Measurement>(round ? "volume_sizes" : null, { round });
  const isMeasuring = round > 0 && !data && !error;
  const sizeColumns: Column<Volume>[] = data
    ? [{ title: "Size", cell: (row) => <SizeCell sizes={data.sizes[row.id]} /> }]
    : [];
  return (
    <Page
      title="Volumes"
      actions={
        <button type="button" disabled={isMeasuring} onClick={() => setRound(round + 1)}>
          {isMeasuring ? "Measuring…" : "Measure sizes"}
        </button>
      }
    >
      {error && <ErrorNotice error={error} />}
      <PagedTable<Volume>
        view="volumes"
        params={{ largest: data?.largest ?? "" }}
        label="Volumes"
        columns={[
          {
            title: "Name",
            cell: (row) => (
              <div class="row wrap">
                {NAME.cell(row)}
                {row.removing && <Badge tone="warn">removing</Badge>}
              </div>
            ),
          },
          ...sizeColumns,
          STACK,
          { title: "Scope", cell: (row) => SCOPES[row.scope] ?? row.scope, optional: true },
          { title: "Driver", cell: (row) => row.driver, optional: true },
          {
            title: "Data on",
            cell: ({ nodes }) =>
              nodes.length > 3 ? `${count(nodes.length)} nodes` : nodes.join(", ") || NONE,
          },
          { title: "Last backup", cell: (row) => <CopyCell copy={row.backup} /> },
          { title: "Standby", cell: (row) => <CopyCell copy={row.standby} /> },
          USED_BY,
          CREATED,
        ]}
      />
    </Page>
  );
}

interface Network extends Resource, Used {
  driver: string;
  subnets: string[];
  options: string[];
}

export function Networks() {
  return (
    <Page title="Networks">
      <PagedTable<Network>
        view="networks"
        label="Networks"
        columns={[
          NAME,
          STACK,
          { title: "Driver", cell: (row) => row.driver, optional: true },
          {
            title: "Subnet",
            cell: (row) => (row.subnets.length ? <code>{row.subnets.join(" ")}</code> : NONE),
          },
          {
            title: "Options",
            cell: (row) => (
              <div class="row">
                {row.options.map((option) => (
                  <Badge key={option}>{option}</Badge>
                ))}
              </div>
            ),
            optional: true,
          },
          USED_BY,
          CREATED,
        ]}
      />
    </Page>
  );
}

interface Route extends Resource {
  matches: string[];
  backends: { service: string; port: string; linked: boolean }[];
  filters: string[];
  tls: "" | "acme" | "cluster" | "secret";
  tls_secret: string;
  /** The number of ready tasks; null if the user may not know it. */
  ready: number | null;
  problems: string[];
  certificates: { name: string; expires_at_ms: number; expiring: boolean }[];
}

export function Routes() {
  return (
    <Page title="Routes" subtitle="HTTP routes of the ingress, and their certificates">
      <PagedTable<Route>
        view="routes"
        label="Routes"
        columns={[
          {
            title: "Host and path",
            cell: (row) => (
              <>
                {row.matches.map((match) => (
                  <div key={match} class="wrap">
                    <strong>{match}</strong>
                  </div>
                ))}
                <div class="cell-note">{[row.name, ...row.filters].join(" · ")}</div>
              </>
            ),
          },
          {
            title: "Backend",
            cell: (row) =>
              row.backends.map(({ service, port, linked }) => (
                <div key={`${service}:${port}`}>
                  {linked ? <a href={href(["services", service])}>{service}</a> : service}
                  <div class="cell-note">Port {port}</div>
                </div>
              )),
            optional: true,
          },
          { title: "Status", cell: (row) => <RouteStatus route={row} /> },
          { title: "Certificate", cell: (row) => <Certificates route={row} /> },
        ]}
      />
    </Page>
  );
}

function RouteStatus({ route: { ready, problems, backends } }: { route: Route }) {
  if (ready === null) return NONE;
  const tone = problems.length ? "bad" : ready || !backends.length ? "ok" : "warn";
  return (
    <>
      <Badge tone={tone}>{backends.length ? `${ready} ready` : "no backend"}</Badge>
      {problems.map((problem) => (
        <div key={problem} class="cell-note bad">
          {capitalize(problem)}
        </div>
      ))}
    </>
  );
}

function Certificates({ route }: { route: Route }) {
  if (!route.tls) return <span class="muted">None</span>;
  const source = { acme: "ACME", cluster: "Cluster CA", secret: `Secret ${route.tls_secret}` };
  return (
    <>
      {source[route.tls]}
      {route.certificates.map(({ name, expires_at_ms, expiring }) => (
        <div key={name} class={expiring ? "cell-note bad" : "cell-note"}>
          {route.certificates.length > 1 && `${name}: `}
          {expires_at_ms < nowMs() ? "Expired" : "Expires"} <Time ms={expires_at_ms} />
        </div>
      ))}
      {route.ready !== null && !route.certificates.length && (
        <div class="cell-note bad">Not issued yet</div>
      )}
    </>
  );
}
