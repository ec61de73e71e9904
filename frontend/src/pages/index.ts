// The registry of pages, in the order of the navigation.
import {
  Activity,
  Box,
  Boxes,
  CalendarClock,
  Container,
  FileText,
  HardDrive,
  type IconNode,
  KeyRound,
  Layers,
  LayoutDashboard,
  Network,
  Route,
  ScrollText,
  Server,
  ShipWheel,
  Users,
} from "lucide";
import type { ComponentType } from "preact";
import { Audit } from "../resources/Audit";
import { CronJob, CronJobs } from "../resources/CronJobs";
import { Config, Configs, Secrets } from "../resources/Files";
import { KindObject, Kinds } from "../resources/Kinds";
import { Networks, Routes, Volumes } from "../resources/Lists";
import { Members } from "../resources/Members";
import { Registries } from "../resources/Registries";
import { Events } from "./Events";
import { NodePage, Nodes } from "./Nodes";
import { Overview } from "./Overview";
import { ServicePage, Services } from "./Services";
import { StackPage, Stacks } from "./Stacks";
import { TaskPage, Tasks } from "./Tasks";
import type { PageProps } from "./types";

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
  {
    path: "cronjobs",
    label: "Cron jobs",
    icon: CalendarClock,
    group: "Workloads",
    list: CronJobs,
    detail: CronJob,
  },
  { path: "routes", label: "Routes", icon: Route, group: "Cluster", list: Routes },
  {
    path: "networks",
    label: "Networks",
    icon: Network,
    group: "Cluster",
    list: Networks,
  },
  { path: "volumes", label: "Volumes", icon: HardDrive, group: "Cluster", list: Volumes },
  { path: "events", label: "Events", icon: Activity, group: "Cluster", list: Events },
  {
    path: "configs",
    label: "Configs",
    icon: FileText,
    group: "Configuration",
    list: Configs,
    detail: Config,
  },
  {
    path: "secrets",
    label: "Secrets",
    icon: KeyRound,
    group: "Configuration",
    needs: "secrets",
    list: Secrets,
  },
  {
    path: "registries",
    label: "Registries",
    icon: Container,
    group: "Configuration",
    needs: "admin",
    list: Registries,
  },
  {
    path: "members",
    label: "Members",
    icon: Users,
    group: "Configuration",
    needs: "members",
    list: Members,
  },
  {
    path: "audit",
    label: "Audit log",
    icon: ScrollText,
    group: "Advanced",
    needs: "admin",
    list: Audit,
  },
  {
    path: "kubernetes",
    label: "Kubernetes",
    icon: ShipWheel,
    group: "Advanced",
    list: Kinds,
    detail: KindObject,
  },
];
