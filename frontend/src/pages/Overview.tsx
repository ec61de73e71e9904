import { ChevronRight } from "lucide";
import { useState } from "preact/hooks";
import {
  Badge,
  Card,
  Empty,
  Icon,
  Loaded,
  Notice,
  Page,
  Time,
  TONE_ICONS,
} from "../components/basics";
import { ClockTime } from "../components/ClockTime";
import { Bar } from "../components/status";
import { capitalize, count, plural, userName, words } from "../format";
import { type Live, useIsStale, useView } from "../live";
import { href } from "../router";
import { EventSubject, Repeats, type SwarmEvent } from "./Events";
import { NextSteps } from "./NextSteps";
import { NodeMap } from "./Nodes";
import type { Access, Health, Problem } from "./types";

interface Deploy {
  id: string;
  at_ms: number;
  stack: string;
  service: string;
  services: number;
  revision: number;
  reason: string;
  by: string;
}

const PROBLEMS_FOLDED = 5;
/** No page shows more about problems of these kinds, or can fix them. */
const FIXED_IN_CLI = ["certificate", "cluster", "dashboard", "receiver", "repository"];

export function Overview() {
  const health = useView<Health>("health");
  const access = useView<Access>("access").data;
  const activity = useView<{ deploys: Deploy[]; events: SwarmEvent[]; empty: boolean }>("activity");
  return (
    <Page title="Overview">
      <HealthSummary health={health} />
      {health.data && <Notes notes={health.data.notes} />}
      {activity.data?.empty && access && <NextSteps access={access} />}
      {health.data && <Totals totals={health.data.totals} />}
      {access?.nodes && <NodeMap />}
      <div class="grid">
        <Card title="Recent deploys" flush>
          <Loaded view={activity}>{({ deploys }) => <Deploys deploys={deploys} />}</Loaded>
        </Card>
        <Card title="Recent events" aside={<a href="#/events">All events</a>} flush>
          <Loaded view={activity}>{({ events }) => <RecentEvents events={events} />}</Loaded>
        </Card>
      </div>
    </Page>
  );
}

function linkTo({ kind, id, name, namespace, reason }: Problem): string {
  const links: Record<string, string> = {
    service: href(["services", name], { tab: reason === "TasksPending" ? "placement" : "" }),
    node: href(["nodes", id]),
    cluster: href(["nodes"], { search: "manager" }),
    "cron job": href(["cronjobs", name]),
    route: href(["routes"], { search: name }),
    dashboard: href(["routes"]),
    certificate: namespace ? href(["routes"]) : href(["nodes"]),
  };
  return links[kind] ?? href(namespace ? ["stacks", namespace] : ["events"]);
}

function HealthSummary({ health }: { health: Live<Health> }) {
  const [unfolded, setUnfolded] = useState(false);
  const isStale = useIsStale();
  return (
    <Loaded view={health}>
      {({ problems, notes, totals }) => {
        const total = totals.critical + totals.warnings;
        if (!total && isStale) {
          return (
            <Notice tone="neutral" title="Health is unknown">
              There were no problems when the connection was lost.
            </Notice>
          );
        }
        if (!total && totals.replicas_ready < totals.replicas_desired) {
          return (
            <Notice tone="info" title="Replicas are starting">
              There are no problems so far.
            </Notice>
          );
        }
        if (!total) {
          return (
            <Notice tone="ok" title={notes.length ? "No problems" : "Everything is healthy"}>
              No failing services, pending tasks or other problems.
            </Notice>
          );
        }
        const shown = unfolded ? problems : problems.slice(0, PROBLEMS_FOLDED);
        const counts = (
          <span class="row">
            {totals.critical > 0 && <Badge tone="bad">{count(totals.critical)} critical</Badge>}
            {totals.warnings > 0 && <Badge tone="warn">{plural(totals.warnings, "warning")}</Badge>}
          </span>
        );
        return (
          <Card title={plural(total, "problem")} aside={counts} flush>
            <ul class="list problems">
              {shown.map((problem) => (
                <li key={problem.id + problem.reason} class={problem.tone}>
                  <a href={linkTo(problem)}>
                    <Icon of={TONE_ICONS[problem.tone]} />
                    <span>
                      <strong>{problem.name}</strong> <em>{words(problem.reason)}</em>
                      <span class="cause">{problem.cause}</span>
                      {FIXED_IN_CLI.includes(problem.kind) && (
                        <span class="cause">To fix it: {problem.remedy}</span>
                      )}
                    </span>
                    <Icon of={ChevronRight} />
                  </a>
                </li>
              ))}
            </ul>
            {problems.length > PROBLEMS_FOLDED && (
              <button type="button" class="ghost more" onClick={() => setUnfolded(!unfolded)}>
                {unfolded ? "Show fewer" : `Show ${problems.length - PROBLEMS_FOLDED} more`}
              </button>
            )}
          </Card>
        );
      }}
    </Loaded>
  );
}

function Notes({ notes }: { notes: Problem[] }) {
  if (!notes.length) return null;
  return (
    <>
      {notes.map((note) => (
        <Notice key={note.id + note.reason} tone={note.tone} title={capitalize(note.cause)}>
          {capitalize(note.remedy)}
        </Notice>
      ))}
    </>
  );
}

function Totals({ totals }: { totals: Health["totals"] }) {
  const pending = totals.tasks_pending ? ` · ${count(totals.tasks_pending)} pending` : "";
  const tiles: [string, string, number, number, string][] = [
    ["Services", "healthy", totals.services_healthy, totals.services, "#/services"],
    ["Replicas", `ready${pending}`, totals.replicas_ready, totals.replicas_desired, "#/tasks"],
  ];
  if (totals.nodes) {
    tiles.push(
      ["Nodes", "ready", totals.nodes_ready, totals.nodes, "#/nodes"],
      [
        "Managers",
        "reachable",
        totals.managers_reachable,
        totals.managers,
        "#/nodes?search=manager",
      ],
    );
  }
  return (
    <div class="tiles">
      {tiles.map(([label, unit, value, max, link]) => (
        <a key={label} class="card tile" href={link}>
          <span class="muted">{label}</span>
          <span>
            <strong>{count(value)}</strong>{" "}
            <span class="muted">
              of {count(max)} {unit}
            </span>
          </span>
          <Bar value={value} max={max} tone={value < max ? "warn" : "ok"} />
        </a>
      ))}
    </div>
  );
}

function Deploys({ deploys }: { deploys: Deploy[] }) {
  if (!deploys.length) return <Empty>Nothing has been deployed yet.</Empty>;
  return (
    <ul class="list feed">
      {deploys.map(({ id, at_ms, stack, service, services, revision, reason, by }) => {
        const isStack = services > 1 && stack;
        return (
          <li key={id}>
            <div>
              <a
                href={href(isStack ? ["stacks", stack] : ["services", service], {
                  tab: isStack ? "" : "history",
                })}
              >
                {isStack ? stack : service}
              </a>{" "}
              {isStack ? plural(services, "service") : `revision ${revision}`}
              <div class="reason">
                {capitalize([reason, by && `by ${userName(by)}`].filter(Boolean).join(" · "))}
              </div>
            </div>
            <Time ms={at_ms} />
          </li>
        );
      })}
    </ul>
  );
}

function RecentEvents({ events }: { events: SwarmEvent[] }) {
  if (!events.length) return <Empty>No events.</Empty>;
  return (
    <ul class="list feed">
      {events.map((event) => (
        <li key={event.id}>
          <div>
            <EventSubject event={event} /> <em class={event.tone}>{words(event.reason)}</em>{" "}
            <Repeats event={event} />
            <div class="reason" title={event.message}>
              {event.message}
            </div>
          </div>
          <ClockTime ms={event.at_ms} />
        </li>
      ))}
    </ul>
  );
}
