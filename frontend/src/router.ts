// Hash routing: #/services/shop_web?tab=history
import { useLayoutEffect } from "preact/hooks";
import { Store, useStore } from "./store";

/** Bookmarks of the first release have no slash: #pods and #pods/NAMESPACE/NAME. */
function currentRoute(): string {
  const hash = location.hash.slice(1);
  if (!hash || hash.startsWith("/")) return hash.replace(/^\/+/, "");
  return hash.includes("/") ? `kubernetes/${hash}` : `kubernetes?kind=${hash}`;
}

function parse() {
  const url = new URL(`http://localhost/${currentRoute()}`);
  const decode = (part: string) => {
    try {
      return decodeURIComponent(part);
    } catch {
      return part;
    }
  };
  return { path: url.pathname.split("/").filter(Boolean).map(decode), query: url.searchParams };
}

const route = new Store(parse());
/** What the user must confirm to leave the current page or tab. */
let leaveQuestion = "";

const placeOf = ({ path, query }: ReturnType<typeof parse>) =>
  JSON.stringify([path, query.get("tab")]);

addEventListener("hashchange", (event) => {
  const next = parse();
  const isLeaving = placeOf(next) !== placeOf(route.value);
  if (isLeaving && leaveQuestion && !confirm(leaveQuestion)) {
    history.pushState(null, "", event.oldURL);
  } else {
    route.set(next);
  }
});

/** Asks `question` before the user leaves the page or its tab, unless it is "". */
export function useLeaveQuestion(question: string) {
  useLayoutEffect(() => {
    if (!question) return;
    const ask = (event: Event) => event.preventDefault();
    leaveQuestion = question;
    addEventListener("beforeunload", ask);
    return () => {
      leaveQuestion = "";
      removeEventListener("beforeunload", ask);
    };
  }, [question]);
}

export const useRoute = () => useStore(route);

/** Returns the link to a page: href(["services", name], { tab: "logs" }). */
export function href(path: string[], query: Record<string, string> = {}): string {
  const search = new URLSearchParams(Object.entries(query).filter(([, value]) => value)).toString();
  return `#/${path.map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

/** Changes parameters of the URL, and removes those that are "". It adds no history entry. */
export function setQuery(values: Record<string, string>) {
  const { path, query } = route.value;
  history.replaceState(null, "", href(path, { ...Object.fromEntries(query), ...values }));
  route.set(parse());
}

/** State that is kept in the URL, so that it can be bookmarked. */
export function useQuery(name: string): [string, (value: string) => void] {
  const { query } = useRoute();
  return [query.get(name) ?? "", (value) => setQuery({ [name]: value })];
}
