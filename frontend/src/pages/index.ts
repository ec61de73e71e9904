// The registry of pages, in the order of the navigation.
import { type IconNode, LayoutDashboard } from "lucide";
import type { ComponentType } from "preact";
import { Overview } from "./Overview";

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
];
