// The differences between two specs.
import { useState } from "preact/hooks";
import { Badge, type Tone } from "./basics";

/** If `before` and `after` hide environment values, the texts with the values follow. */
export type Change = [field: string, before: string, after: string, ...values: string[]];

export function Diff({ changes }: { changes: Change[] }) {
  const [isRevealed, setRevealed] = useState(false);
  if (!changes.length) return null;
  const rows = changes.map(([field, before, after, ...values]) =>
    isRevealed && values.length ? [field, ...values] : [field, before, after],
  );
  return (
    <>
      <div class="diff">
        {rows.map(([field, before, after]) => (
          <div key={field}>
            <span>{field}</span>
            <span>
              {before && <del class="bad">− {before}</del>}
              {after && <ins class="ok">+ {after}</ins>}
            </span>
          </div>
        ))}
      </div>
      {changes.some((change) => change.length > 3) && (
        <label class="check">
          <input type="checkbox" checked={isRevealed} onChange={() => setRevealed(!isRevealed)} />
          Show values
        </label>
      )}
    </>
  );
}

/** One result of `planned_changes` in swarmpy/dashboard/plans.py. */
export interface PlannedChange {
  kind: string;
  name: string;
  action: string;
  fields: Change[];
  notes: string[];
}

const ACTION_TONES: Record<string, Tone> = { created: "ok", updated: "info", removed: "bad" };
const ACTION_LABELS: Record<string, string> = {
  created: "create",
  updated: "update",
  removed: "remove",
};

export function ObjectDiff({ change }: { change: PlannedChange }) {
  const { kind, name, action, fields } = change;
  return (
    <>
      <div class="row">
        <Badge tone={ACTION_TONES[action]}>{ACTION_LABELS[action] ?? action}</Badge>
        <span class="muted">{kind}</span>
        <strong class="wrap">{name}</strong>
      </div>
      <Diff changes={fields} />
    </>
  );
}
