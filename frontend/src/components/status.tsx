// Components for the status of workloads and nodes.
import { ExternalLink } from "lucide";
import { bytes, cores, count } from "../format";
import { Badge, Icon, type Tone } from "./basics";

export type Status = [label: string, tone: Tone, reason: string];
export type Resources = [cores: number, memoryBytes: number];
export interface Endpoint {
  label: string;
  url: string;
}

export function StatusBadge({ status }: { status: Status }) {
  return <Badge tone={status[1]}>{status[0]}</Badge>;
}

export function StatusWithReason({ status }: { status: Status }) {
  return (
    <>
      <StatusBadge status={status} />
      {status[2] && (
        <div class="reason" title={status[2]}>
          {status[2]}
        </div>
      )}
    </>
  );
}

const percent = (part: number, whole: number) =>
  `${whole > 0 ? Math.min(100, (100 * part) / whole) : 0}%`;

/** A decorative bar; put its numbers beside it as text. */
export function Bar({ value, max, tone }: { value: number; max: number; tone: Tone }) {
  return (
    <span class={`bar ${tone}`}>
      <span style={{ width: percent(value, max) }} />
    </span>
  );
}

export function Replicas(props: { ready: number; wanted: number; status: Status }) {
  const { ready, wanted, status } = props;
  return (
    <span class="replicas">
      <span>
        {count(ready)}/{count(wanted)}
      </span>
      <Bar value={ready} max={wanted} tone={ready >= wanted ? "ok" : status[1]} />
    </span>
  );
}

export const RESOURCE_KINDS = [
  { index: 0, label: "CPU", format: cores, unit: " cores" },
  { index: 1, label: "Memory", format: bytes, unit: "" },
  { index: 2, label: "Disk", format: bytes, unit: "" },
] as const;

/** Values in the order of RESOURCE_KINDS. Without `total`, `used` counts only the node's tasks. */
export interface Usage {
  used: number[];
  total?: number[];
}
interface MeterProps {
  kind: (typeof RESOURCE_KINDS)[number];
  capacity: number[];
  reserved: number[];
  usage?: Usage;
}

const NEARLY_FULL = 0.9;

/** The reserved share of a node as a light bar, and the used share as a dark one inside it. */
export function Meter({ kind, usage, ...node }: MeterProps) {
  const { index, label, format, unit } = kind;
  const total = usage?.total?.[index] || node.capacity[index];
  if (!total) return null;
  const used = usage?.used[index];
  const reserved = node.reserved[index];
  const figures = [
    used !== undefined && `${format(used)} used${usage?.total ? "" : " by tasks"}`,
    reserved !== undefined && `${reserved ? format(reserved) : 0} reserved`,
  ];
  return (
    <div class="meter">
      <div>
        <span>
          <strong>{label}</strong> {format(total)}
          {unit}
        </span>
        <span>{figures.filter(Boolean).join(" · ")}</span>
      </div>
      <span class="bar">
        <span class="reserved" style={{ width: percent(reserved ?? 0, total) }} />
        <span
          class={(used ?? 0) >= NEARLY_FULL * total ? "used full" : "used"}
          style={{ width: percent(used ?? 0, total) }}
        />
      </span>
    </div>
  );
}

export const describeResources = ([cpu, memory]: Resources) =>
  [cpu && `${cores(cpu)} CPU`, memory && bytes(memory)].filter(Boolean).join(", ");

export function Endpoints({ endpoints }: { endpoints: Endpoint[] }) {
  return (
    <span class="row">
      {endpoints.map(({ label, url }) =>
        url ? (
          <a key={label} class="endpoint" href={url} target="_blank" rel="noreferrer">
            {label}
            <Icon of={ExternalLink} />
          </a>
        ) : (
          <span key={label}>{label}</span>
        ),
      )}
    </span>
  );
}

export function Codes({ items }: { items: string[] }) {
  return (
    <span class="row">
      {items.map((item) => (
        <code key={item} title={item}>
          {item.replace(/(sha256:[0-9a-f]{12})[0-9a-f]+$/, "$1…")}
        </code>
      ))}
    </span>
  );
}
