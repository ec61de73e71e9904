// Times as a clock shows them, for what people compare with logs and graphs.

export const clockTime = (ms: number) => new Date(ms).toTimeString().slice(0, 8);

/** Includes the day unless it is today. */
export function ClockTime({ ms }: { ms: number }) {
  if (!ms) return <span class="muted">–</span>;
  const time = new Date(ms);
  const isToday = time.toDateString() === new Date().toDateString();
  return (
    <time dateTime={time.toISOString()} title={time.toLocaleString()}>
      {!isToday && `${time.toLocaleDateString(undefined, { month: "short", day: "2-digit" })} `}
      {clockTime(ms)}
    </time>
  );
}
