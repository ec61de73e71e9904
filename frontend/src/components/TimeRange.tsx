// The time range of logs or events, which the URL has as `since` and `until` in Unix milliseconds.
import { useQuery } from "../router";

/** Returns the range, in which 0 means no limit. */
export function useTimeRange() {
  const since = parseTime(useQuery("since")[0]);
  const until = parseTime(useQuery("until")[0]);
  return { since, until, isSet: since > 0 || until > 0 };
}

const YEAR_10000_MS = 253402300800000;

function parseTime(text: string): number {
  const ms = Math.floor(Number(text));
  return ms > 0 && ms < YEAR_10000_MS ? ms : 0;
}

export function TimeRange() {
  const { since, until, isSet } = useTimeRange();
  const setSince = useQuery("since")[1];
  const setUntil = useQuery("until")[1];
  function clear() {
    setSince("");
    setUntil("");
  }
  return (
    <>
      <TimeInput label="From" ms={since} onChange={setSince} />
      <TimeInput label="To" ms={until} onChange={setUntil} />
      {isSet && (
        <button type="button" onClick={clear}>
          Clear range
        </button>
      )}
    </>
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
