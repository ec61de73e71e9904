// The types that several pages share.
import type { Tone } from "../components/basics";

/** What the user may see; the `access` view computes it. */
export type Access = Record<string, boolean>;

export interface PageProps {
  /** The first path segment after the page's own. */
  id: string;
  path: string[];
}

export interface Problem {
  tone: Tone;
  reason: string;
  kind: string;
  id: string;
  name: string;
  namespace: string;
  cause: string;
  remedy: string;
}
type Total =
  | "nodes"
  | "nodes_ready"
  | "managers"
  | "managers_reachable"
  | "services"
  | "services_healthy"
  | "replicas_desired"
  | "replicas_ready"
  | "tasks_pending"
  | "critical"
  | "warnings";
export interface Health {
  problems: Problem[];
  /** Risks, such as data without a backup. They do not count as problems. */
  notes: Problem[];
  totals: Record<Total, number>;
}
