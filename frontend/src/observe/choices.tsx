// What logs and terminals let the user choose from.

export interface TaskChoice {
  id: string;
  name: string;
  node: string;
  running: boolean;
  outcome: string;
  at_ms: number;
}
export interface TaskChoices {
  current: TaskChoice[];
  ended: TaskChoice[];
  total: number;
}

export function ContainerSelect(props: {
  names: string[];
  value: string;
  onChange: (name: string) => void;
  /** Offers all containers together, as the value "". */
  all?: boolean;
}) {
  if (props.names.length < 2) return null;
  return (
    <select
      aria-label="Container"
      value={props.value || (props.all ? "" : props.names[0])}
      onChange={(event) => props.onChange(event.currentTarget.value)}
    >
      {props.all && <option value="">All containers</option>}
      {props.names.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
}
