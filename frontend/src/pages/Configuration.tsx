// What a service's containers run: command, environment, mounts and labels.
import { useState } from "preact/hooks";
import { Card, Empty, Facts, Loaded } from "../components/basics";
import { type Column, Table } from "../components/Table";
import { useView } from "../live";
import { NONE } from "../resources/cells";

type Label = [key: string, value: string];
interface Variable {
  name: string;
  value?: string;
  source?: string;
}
interface Mount {
  target: string;
  type: string;
  source: string;
  read_only: boolean;
}
interface Container {
  name: string;
  image: string;
  entrypoint: string[];
  command: string[];
  user: string;
  working_dir: string;
  environment: Variable[];
  mounts: Mount[];
}
interface Model {
  containers: Container[];
  labels: Label[];
  task_labels: Label[];
}

const code = (text: string) => text && <code class="value">{text}</code>;

const MOUNT_COLUMNS: Column<Mount>[] = [
  { title: "Path", cell: (mount) => code(mount.target) },
  { title: "Type", cell: (mount) => mount.type },
  { title: "Source", cell: (mount) => code(mount.source) || NONE },
  { title: "Access", cell: (mount) => (mount.read_only ? "read" : "read, write"), optional: true },
];

export function Configuration({ id }: { id: string }) {
  return (
    <Loaded view={useView<Model>("service_configuration", { id })}>
      {({ containers, labels, task_labels }) => (
        <>
          {!containers.length && <Empty>You may not read this service's containers.</Empty>}
          {containers.map((container) => (
            <ContainerCards
              key={container.name}
              container={container}
              suffix={containers.length > 1 ? ` of ${container.name}` : ""}
            />
          ))}
          <div class="grid">
            <Labels title="Service labels" labels={labels} />
            <Labels title="Container labels" labels={task_labels} />
          </div>
        </>
      )}
    </Loaded>
  );
}

function ContainerCards({ container, suffix }: { container: Container; suffix: string }) {
  const { entrypoint, command, environment, mounts } = container;
  const argv = [...entrypoint, ...command];
  return (
    <>
      <Card title={`Command${suffix}`}>
        <div class="column">
          {argv.length > 0 && (
            <ol class="arguments">
              {[...argv.entries()].map(([position, argument]) => (
                <li key={position}>{code(argument || '""')}</li>
              ))}
            </ol>
          )}
          <Facts
            items={[
              ["Image", code(container.image)],
              ["Entrypoint", entrypoint.length ? "Set by the service" : "From the image"],
              [
                "Command",
                command.length ? "Set by the service" : !entrypoint.length && "From the image",
              ],
              ["User", container.user],
              ["Working directory", code(container.working_dir)],
            ]}
          />
        </div>
      </Card>
      <div class="grid">
        <Environment title={`Environment${suffix}`} variables={environment} />
        <Card title={`Mounts${suffix}`} flush>
          <Table label={`Mounts${suffix}`} columns={MOUNT_COLUMNS} rows={mounts} empty="None." />
        </Card>
      </div>
    </>
  );
}

/** This only keeps a value off a shared screen. Whoever can open the page may read it. */
const looksSensitive = ({ name, value }: Variable) =>
  Boolean(value) && (/pass|secret|token|key/i.test(name) || /:\/\/[^/]*:.*@/.test(value ?? ""));

function Environment({ title, variables }: { title: string; variables: Variable[] }) {
  const [isRevealed, setRevealed] = useState(false);
  function valueCell(variable: Variable) {
    if (variable.source) return <span class="muted">From {variable.source}</span>;
    if (looksSensitive(variable) && !isRevealed) return <span class="muted">Hidden</span>;
    return code(variable.value ?? "");
  }
  const toggle = variables.some(looksSensitive) && (
    <label class="check">
      <input type="checkbox" checked={isRevealed} onChange={() => setRevealed(!isRevealed)} />
      Show hidden values
    </label>
  );
  const columns: Column<Variable>[] = [
    { title: "Variable", cell: (variable) => code(variable.name) },
    { title: "Value", cell: valueCell },
  ];
  return (
    <Card title={title} aside={toggle} flush>
      <Table label={title} columns={columns} rows={variables} empty="None." />
    </Card>
  );
}

function Labels({ title, labels }: { title: string; labels: Label[] }) {
  const columns: Column<Label>[] = [
    { title: "Key", cell: ([key]) => code(key) },
    { title: "Value", cell: ([, value]) => code(value) },
  ];
  return (
    <Card title={title} flush>
      <Table label={title} columns={columns} rows={labels} empty="None." />
    </Card>
  );
}
