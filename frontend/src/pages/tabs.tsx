// Further tabs of the service, task and node pages, such as logs and graphs.
import type { Tab } from "../components/Tabs";

export interface ServiceRef {
  id: string;
  name: string;
  stack: string;
  containers: string[];
  can: { logs: boolean; exec: boolean };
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

export const serviceTabs = (_service: ServiceRef): Tab[] => [];
export const taskTabs = (_task: TaskRef): Tab[] => [];
export const nodeTabs = (_node: NodeRef): Tab[] => [];
