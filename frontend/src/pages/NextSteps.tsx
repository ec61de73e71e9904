// What the overview offers while the swarm runs nothing.
import { NewObject } from "../components/Actions";
import { Card } from "../components/basics";
import { Command } from "../components/Command";
import type { Access } from "./types";

export function NextSteps({ access }: { access: Access }) {
  if (!access.deploy) {
    return (
      <Card title="Nothing is deployed yet">
        <p class="muted">Services appear here once they run in a namespace that you may read.</p>
      </Card>
    );
  }
  return (
    <Card title="Nothing is deployed yet">
      <ul class="steps">
        <li>
          <h3>Deploy a stack</h3>
          <p class="muted">Paste a Compose file. If it builds images, deploy it from a terminal:</p>
          <Command text="swarmpy stack deploy -c compose.yaml NAME" />
          <a class="button primary" href="#/stacks?new=1">
            New stack
          </a>
        </li>
        {access.admin && (
          <li>
            <h3>Add a node</h3>
            <p class="muted">With more hosts, the tasks of a failed one run on the others.</p>
            <NewObject view="new_node" primary={false} />
          </li>
        )}
        {access.members && (
          <li>
            <h3>Invite your team</h3>
            <p class="muted">Each member gets a role in a namespace, and their own credential.</p>
            <a class="button" href="#/members">
              Open members
            </a>
          </li>
        )}
      </ul>
    </Card>
  );
}
