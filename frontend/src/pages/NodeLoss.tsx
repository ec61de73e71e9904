import { Badge, Card, Loaded, Notice, Time } from "../components/basics";
import { Command } from "../components/Command";
import { type Column, Table } from "../components/Table";
import { capitalize, plural } from "../format";
import { useView } from "../live";

/** The messages of what_if.proto. */
interface Data {
  name: string;
  kind: string;
  services: string[];
  copies: { kind: string; where: string; taken_at_ms: string; obstacle: string }[];
  recovery: string;
  remedy: string;
}
interface Loss {
  keeps_quorum: boolean;
  data: Data[];
  only_copies: { kind: string; name: string; remedy: string }[];
  unplaceable: { service: string; count: number; reason: string }[];
  commands: string[];
  commands_host: string;
  wait_s: number;
  notes: string[];
}

const COLUMNS: Column<Data>[] = [
  { title: "Data", cell: (data) => data.name },
  { title: "Kind", cell: (data) => data.kind, optional: true },
  { title: "Used by", cell: (data) => data.services.join(", "), optional: true },
  {
    title: "Copies",
    cell: ({ copies }) =>
      copies.length
        ? copies.map((copy) => (
            <div key={copy.kind}>
              {capitalize(copy.kind)}: {copy.where}, <Time ms={Number(copy.taken_at_ms)} />
              {copy.obstacle && <span class="muted"> (not used: {copy.obstacle})</span>}
            </div>
          ))
        : "No copy",
  },
  {
    title: "Recovery",
    cell: ({ recovery }) => (
      <Badge tone={recovery === "none" ? "bad" : "neutral"}>{recovery.replace("-", " ")}</Badge>
    ),
  },
];

function instruction(loss: Loss) {
  if (!loss.keeps_quorum) return `run on ${loss.commands_host || "a new host"}`;
  return loss.wait_s ? `wait for the automatic failover (after ${loss.wait_s} s), then run` : "run";
}

/** Names the data that cannot be recovered, and then lists all data of the node. */
function LostData({ data }: { data: Data[] }) {
  if (!data.length) return <Notice tone="neutral" title="No service has data on this node" />;
  const lost = data.filter((item) => item.recovery === "none");
  const recoverable = data.filter((item) => item.recovery !== "none");
  const names = (items: Data[]) => items.map((item) => item.name).join(", ");
  const remedies = new Set(lost.map((item) => item.remedy).filter(Boolean));
  return (
    <>
      {lost.length > 0 && (
        <Notice tone="bad" title={`This data would be lost: ${names(lost)}`}>
          {[...remedies].map((remedy) => (
            <p key={remedy}>{capitalize(remedy)}</p>
          ))}
        </Notice>
      )}
      {recoverable.length > 0 && (
        <Notice
          tone="warn"
          title={`Writes since the last copy would be lost: ${names(recoverable)}`}
        />
      )}
      <Card flush>
        <Table label="Data" columns={COLUMNS} rows={[...lost, ...recoverable]} />
      </Card>
    </>
  );
}

/** The answer of `swarmpy node what-if`. */
export function NodeLoss({ id }: { id: string }) {
  return (
    <Loaded view={useView<Loss>("node_what_if", { id })}>
      {(loss) => (
        <div class="column">
          <LostData data={loss.data} />
          {!loss.keeps_quorum && <Notice tone="warn" title="The swarm would lose its quorum" />}
          {loss.only_copies.map(({ kind, name, remedy }) => (
            <Notice
              key={kind + name}
              tone="warn"
              title={`The only copy of ${kind} ${name} is here`}
            >
              {capitalize(remedy)}
            </Notice>
          ))}
          {loss.unplaceable.map(({ service, count, reason }) => (
            <Notice
              key={service}
              tone="warn"
              title={`No other node could run ${plural(count, "task")} of ${service}`}
            >
              {capitalize(reason)}
            </Notice>
          ))}
          <Card title="Recovery">
            <div class="column">
              {loss.commands.length > 0 && <p>If it is permanently lost, {instruction(loss)}:</p>}
              {loss.commands.map((text) => (
                <Command key={text} text={text} />
              ))}
              {loss.notes.map((text) => (
                <p key={text}>{capitalize(text)}.</p>
              ))}
            </div>
          </Card>
        </div>
      )}
    </Loaded>
  );
}
