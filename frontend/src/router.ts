// Hash routing: #/services/shop_web?tab=history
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
addEventListener("hashchange", () => route.set(parse()));

export const useRoute = () => useStore(route);

/** Returns the link to a page: href(["services", name], { tab: "logs" }). */
export function href(path: string[], query: Record<string, string> = {}): string {
  const search = new URLSearchParams(Object.entries(query).filter(([, value]) => value)).toString();
  return `#/${path.map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

/** State that is kept in the URL, so that it can be bookmarked. It adds no history entry. */
export function useQuery(name: string): [string, (value: string) => void] {
  const { query } = useRoute();
  const set = (value: string) => {
    const { path, query } = route.value;
    history.replaceState(null, "", href(path, { ...Object.fromEntries(query), [name]: value }));
    route.set(parse());
  };
  return [query.get(name) ?? "", set];
}
