// The time that a page's tabs show. The URL has it in Unix milliseconds: a range from `since` to
// `until`, and the time `at` that was selected in a graph.
import { useRef } from "preact/hooks";
import { setQuery, useQuery, useRoute } from "../router";

/** Returns the range, in which 0 means no limit, and the selected time or 0. */
export function useTimeRange() {
  const since = parseTime(useQuery("since")[0]);
  const until = parseTime(useQuery("until")[0]);
  const at = parseTime(useQuery("at")[0]);
  return { since, until, at, isSet: since > 0 || until > 0 };
}

/** Returns the parameters with which a link keeps the time. `range` is that of the graphs. */
export function useTimeQuery(): Record<string, string> {
  const { query } = useRoute();
  const names = ["since", "until", "at", "range"];
  return Object.fromEntries(names.map((name) => [name, query.get(name) ?? ""]));
}

export const clearTimeRange = () => setQuery({ since: "", until: "", at: "" });

const YEAR_10000_MS = 253402300800000;

function parseTime(text: string): number {
  const ms = Math.floor(Number(text));
  return ms > 0 && ms < YEAR_10000_MS ? ms : 0;
}

export function TimeRange() {
  const { since, until, isSet } = useTimeRange();
  const group = useRef<HTMLDivElement>(null);
  function clear() {
    group.current?.querySelector("input")?.focus(); // the button disappears
    clearTimeRange();
  }
  return (
    <div class="time-range" ref={group}>
      <TimeInput label="From" ms={since} onChange={(ms) => setQuery({ since: ms, at: "" })} />
      <TimeInput label="To" ms={until} onChange={(ms) => setQuery({ until: ms, at: "" })} />
      {isSet && (
        <button type="button" onClick={clear}>
          Clear range
        </button>
      )}
    </div>
  );
}

function TimeInput(props: { label: string; ms: number; onChange: (ms: string) => void }) {
  function change(value: string) {
    const ms = new Date(value).getTime();
    // A year that is still being typed lies before 1970.
    if (!value || ms > 0) props.onChange(value && String(ms));
  }
  return (
    <label class="time-input">
      {props.label}
      <input
        type="datetime-local"
        value={props.ms ? localTime(props.ms) : ""}
        onChange={(event) => change(event.currentTarget.value)}
      />
    </label>
  );
}

/** Formats a time as the input expects it: in the browser's time zone, to the minute. */
function localTime(ms: number): string {
  const offset_ms = new Date(ms).getTimezoneOffset() * 60_000;
  return new Date(ms - offset_ms).toISOString().slice(0, 16);
}
