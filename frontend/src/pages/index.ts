// The registry of pages, in the order of the navigation.
import { Activity, Box, Boxes, type IconNode, Layers, LayoutDashboard, Server } from "lucide";
import type { ComponentType } from "preact";
import { Events } from "./Events";
import { NodePage, Nodes } from "./Nodes";
import { Overview } from "./Overview";
import { ServicePage, Services } from "./Services";
import { StackPage, Stacks } from "./Stacks";
import { TaskPage, Tasks } from "./Tasks";

/** What the user may see; the `access` view computes it. */
export type Access = Record<string, boolean>;

export interface PageProps {
  /** The first path segment after the page's own. */
  id: string;
  path: string[];
}

export const GROUPS = ["", "Workloads", "Cluster", "Configuration", "Advanced"] as const;

interface PageEntry {
  path: string;
  label: string;
  icon: IconNode;
  group: (typeof GROUPS)[number];
  /** The key of `Access` without which the navigation omits the page. */
  needs?: string;
  /** Shown at #/PATH. */
  list: ComponentType<PageProps>;
  /** Shown at #/PATH/ID. */
  detail?: ComponentType<PageProps>;
}

export const PAGES: PageEntry[] = [
  { path: "", label: "Overview", icon: LayoutDashboard, group: "", list: Overview },
  {
    path: "stacks",
    label: "Stacks",
    icon: Layers,
    group: "Workloads",
    list: Stacks,
    detail: StackPage,
  },
  {
    path: "services",
    label: "Services",
    icon: Boxes,
    group: "Workloads",
    list: Services,
    detail: ServicePage,
  },
  { path: "tasks", label: "Tasks", icon: Box, group: "Workloads", list: Tasks, detail: TaskPage },
  {
    path: "nodes",
    label: "Nodes",
    icon: Server,
    group: "Cluster",
    needs: "nodes",
    list: Nodes,
    detail: NodePage,
  },
  { path: "events", label: "Events", icon: Activity, group: "Cluster", list: Events },
];
