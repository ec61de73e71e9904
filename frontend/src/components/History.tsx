// The revisions of a service or stack, and the differences between two specs.
import { useState } from "preact/hooks";
import { capitalize, userName } from "../format";
import { useView } from "../live";
import { Actions, type Offer, useActionCount } from "./Actions";
import { Badge, Card, Empty, Loaded, Time, type Tone } from "./basics";
import { type Status, StatusBadge } from "./status";

/** If `before` and `after` hide environment values, the texts with the values follow. */
export type Change = [field: string, before: string, after: string, ...values: string[]];

interface Revision {
  number: number;
  at_ms: number;
  by: string;
  origin?: string;
  reason: string;
  current: boolean;
  outcome?: Status | null;
  /** Null for the oldest revision that is kept. */
  changes: Change[] | null;
  offers: Offer[];
}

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

/** One result of `planned_changes` in swarmpy/dashboard/pages/services.py. */
export interface PlannedChange {
  kind: string;
  name: string;
  action: string;
  fields: Change[];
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
          {revision.origin && <div class="muted small">From {revision.origin}</div>}
        </div>
        <Actions offers={revision.offers} />
      </div>
      {outcome?.[2] && <p>{capitalize(outcome[2])}</p>}
      {changes && <Diff changes={changes} />}
    </li>
  );
}

interface Commit {
  id: string;
  subject: string;
  at_ms: number;
  outcome: Status;
  author: string;
  live: boolean;
  rebuild: boolean;
  findings: string[];
  /** The plan of a held commit, or the log of a running or failed build. */
  output: string;
  offers: Offer[];
}

/** The latest commits of the repository that a stack follows. */
export function Commits({ id }: { id: string }) {
  type Model = { summary: string; offers: Offer[]; commits: Commit[] };
  return (
    <Card flush>
      <Loaded view={useView<Model>("stack_commits", { id, after: useActionCount() })}>
        {({ summary, offers, commits }) => (
          <ol class="list history">
            <li>
              <div class="spread">
                <p class="wrap">{summary}</p>
                <Actions offers={offers} />
              </div>
            </li>
            {commits.map((commit, index) => (
              <li key={`${commit.id}-${commit.at_ms}`}>
                <div class="row">
                  <h2>{commit.id}</h2>
                  <StatusBadge status={commit.outcome} />
                  {commit.rebuild && <Badge>rebuild</Badge>}
                  {commit.live && <Badge tone="info">live</Badge>}
                  <Actions offers={commit.offers} />
                </div>
                <div class="muted small">
                  {commit.subject} · {commit.author && `${commit.author} · `}
                  <Time ms={commit.at_ms} />
                </div>
                {commit.outcome[2] && <p>{commit.outcome[2]}</p>}
                {commit.findings.map((text) => (
                  <p key={text} class="muted">
                    {text}
                  </p>
                ))}
                {commit.output && (
                  <section
                    class="output tail"
                    aria-label={`Output ${index + 1}, of ${commit.id}`}
                    tabIndex={0}
                  >
                    <pre>{commit.output}</pre>
                  </section>
                )}
              </li>
            ))}
          </ol>
        )}
      </Loaded>
    </Card>
  );
}
