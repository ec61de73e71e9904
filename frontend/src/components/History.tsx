// The revisions of a service or stack, and the commits of a stack.
import { capitalize, userName } from "../format";
import { useView } from "../live";
import { useActionCount } from "../planning";
import { Actions, type Offer } from "./Actions";
import { Badge, Card, Empty, Loaded, Time } from "./basics";
import { type Change, Diff } from "./Diff";
import { type Status, StatusBadge } from "./status";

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
