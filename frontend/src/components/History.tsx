// The revisions of a service or stack, and the differences between two specs.
import { capitalize, userName } from "../format";
import { useView } from "../live";
import { Actions, type Offer } from "./Actions";
import { Badge, Card, Empty, Loaded, Time } from "./basics";
import { type Status, StatusBadge } from "./status";

export type Change = [field: string, before: string, after: string];

interface Revision {
  number: number;
  at_ms: number;
  by: string;
  reason: string;
  current: boolean;
  outcome?: Status | null;
  /** Null for the oldest revision that is kept. */
  changes: Change[] | null;
  offers: Offer[];
}

export function Diff({ changes }: { changes: Change[] }) {
  if (!changes.length) return null;
  return (
    <div class="diff">
      {changes.map(([field, before, after]) => (
        <div key={field}>
          <span>{field}</span>
          <span>
            {before && <del class="bad">− {before}</del>}
            {after && <ins class="ok">+ {after}</ins>}
          </span>
        </div>
      ))}
    </div>
  );
}

export function History({ view, id }: { view: string; id: string }) {
  return (
    <Card flush>
      <Loaded view={useView<{ revisions: Revision[] }>(view, { id })}>
        {({ revisions }) =>
          revisions.length ? (
            <ol class="list history">
              {revisions.map((revision) => (
                <Entry key={revision.number} revision={revision} />
              ))}
            </ol>
          ) : (
            <Empty>No revisions. A stack has them once it is deployed from a Compose file.</Empty>
          )
        }
      </Loaded>
    </Card>
  );
}

function Entry({ revision }: { revision: Revision }) {
  const { number, current, outcome, reason, by, changes } = revision;
  return (
    <li>
      <div class="spread">
        <div>
          <div class="row">
            <h2>Revision {number}</h2>
            {current && <Badge>current</Badge>}
            {outcome && <StatusBadge status={outcome} />}
          </div>
          <div class="muted small">
            {reason && `${capitalize(reason)} · `}
            {by && `${reason ? "by" : "By"} ${userName(by)} · `}
            <Time ms={revision.at_ms} />
          </div>
        </div>
        <Actions offers={revision.offers} />
      </div>
      {outcome?.[2] && <p>{capitalize(outcome[2])}</p>}
      {changes && <Diff changes={changes} />}
    </li>
  );
}
