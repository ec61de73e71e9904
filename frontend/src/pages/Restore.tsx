// The plan for restoring one restore point, with the button that starts the restore.
import { Actions, type Offer } from "../components/Actions";
import { Card, Facts, Loaded, Notice, Page, Time } from "../components/basics";
import { ObjectDiff, type PlannedChange } from "../components/History";
import { Toggle } from "../components/Table";
import { capitalize } from "../format";
import { useFirstMessage } from "../live";
import { href, useQuery } from "../router";

interface Plan {
  loss: string;
  at_ms: number;
  volumes: string[];
  /** 0 if the current revision stays. */
  revision: number;
  changes: PlannedChange[];
  obstacles: string[];
  warnings: string[];
  offers: Offer[];
}

export function RestoreStack({ name, point }: { name: string; point: string }) {
  const [dataOnly] = useQuery("data_only");
  const view = useFirstMessage<Plan>("restore_plan", { name, point, data_only: Boolean(dataOnly) });
  return (
    <Page
      title={`Restore ${name}`}
      subtitle={`Plan for restore point ${point}`}
      crumbs={[
        ["Stacks", "#/stacks"],
        [name, href(["stacks", name], { tab: "restore-points" })],
      ]}
    >
      <Toggle name="data_only" label="Restore only the data, and keep the current revision" />
      <Loaded view={view}>{(plan) => <PlanDetails plan={plan} />}</Loaded>
    </Page>
  );
}

function PlanDetails({ plan }: { plan: Plan }) {
  const secrets = plan.changes
    .filter(({ kind, action }) => kind === "secret" && action === "updated")
    .map((change) => change.name);
  return (
    <>
      <Notice tone="bad" title={plan.loss}>
        The stack runs during the download. Then it stops, and its current data is saved as a
        restore point, with which you can undo this restore.
      </Notice>
      {plan.obstacles.map((text) => (
        <Notice key={text} tone="warn" title="The restore is incomplete">
          {text}
        </Notice>
      ))}
      {plan.warnings.map((text) => (
        <Notice key={text} tone="warn" title={capitalize(text)} />
      ))}
      <Card>
        <Facts
          items={[
            ["Data to replace", plan.volumes.map((volume) => <div key={volume}>{volume}</div>)],
            ["Saved", <Time key="saved" ms={plan.at_ms} />],
            ["Revision", plan.revision ? `Returns to ${plan.revision}` : "Stays as it is"],
            ["Secrets that revert", secrets.join(", ")],
          ]}
        />
      </Card>
      {plan.changes.length > 0 && (
        <Card title="Changes to the stack" flush>
          <ul class="list history">
            {plan.changes.map((change) => (
              <li key={`${change.kind} ${change.name}`}>
                <ObjectDiff change={change} />
              </li>
            ))}
          </ul>
        </Card>
      )}
      <Actions offers={plan.offers} primary />
    </>
  );
}
