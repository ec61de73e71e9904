// Further tabs of the service, task and node pages, such as logs and graphs.
import type { Tab } from "../components/Tabs";
import { Graphs } from "../observe/Graphs";
import { ServiceLogs, TaskLogs } from "../observe/Logs";
import { Requests } from "../observe/Requests";
import { ServiceTerminal, TaskTerminal } from "../observe/Terminal";

export interface ServiceRef {
  id: string;
  name: string;
  stack: string;
  containers: string[];
  can: { get: boolean; logs: boolean; exec: boolean };
  has_routes?: boolean;
}

export interface TaskRef extends ServiceRef {
  service_id: string;
  running: boolean;
  /** It has run, so it may have logs. */
  started: boolean;
  /** The task that this one replaced, or "". */
  previous_id: string;
}

export interface NodeRef {
  id: string;
  name: string;
}

function tabsOf(
  can: ServiceRef["can"],
  render: Record<"logs" | "graphs" | "terminal", Tab["render"]>,
) {
  return [
    can.logs && { id: "logs", label: "Logs", render: render.logs },
    can.get && { id: "graphs", label: "Graphs", render: render.graphs },
    can.exec && { id: "terminal", label: "Terminal", render: render.terminal },
  ].filter((tab) => tab !== false);
}

export function serviceTabs({ id, containers, can, has_routes }: ServiceRef): Tab[] {
  const hasRequests = can.logs && has_routes;
  const tabs = tabsOf(can, {
    logs: () => <ServiceLogs id={id} containers={containers} />,
    graphs: () => <Graphs subject={{ service: id }} hasLogs={can.logs} hasRequests={hasRequests} />,
    terminal: () => <ServiceTerminal id={id} containers={containers} />,
  });
  if (hasRequests) {
    tabs.push({ id: "requests", label: "Requests", render: () => <Requests service={id} /> });
  }
  return tabs;
}

export const taskTabs = ({ id, containers, can, running, started }: TaskRef): Tab[] =>
  tabsOf(can, {
    logs: () => <TaskLogs id={id} containers={containers} started={started} />,
    graphs: () => <Graphs subject={{ task: id }} hasLogs={can.logs} />,
    terminal: () => <TaskTerminal id={id} containers={containers} running={running} />,
  });

export const nodeTabs = ({ id }: NodeRef): Tab[] => [
  { id: "graphs", label: "Graphs", render: () => <Graphs subject={{ node: id }} /> },
];
