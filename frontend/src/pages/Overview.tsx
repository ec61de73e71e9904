import { Page } from "../components/basics";

export function Overview() {
  return <Page title="Overview" />;
}
