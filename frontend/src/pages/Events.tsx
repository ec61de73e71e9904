import { useEffect, useRef } from "preact/hooks";
import { Badge, Page, type Tone } from "../components/basics";
import { ClockTime } from "../components/ClockTime";
import { type Column, PagedTable, Toggle } from "../components/Table";
import { TimeRange, useTimeRange } from "../components/TimeRange";
import { count, words } from "../format";
import { href, useQuery } from "../router";

export interface SwarmEvent {
  id: string;
  at_ms: number;
  tone: Tone;
  reason: string;
  name: string;
  /** Of the newest event, if `count` events are grouped. */
  message: string;
  count: number;
  first_at_ms: number;
  link: string[] | null;
}

export function EventSubject({ event }: { event: SwarmEvent }) {
  return event.link ? <a href={href(event.link)}>{event.name}</a> : <span>{event.name}</span>;
}

/** Links to the single events of a group. */
export function Repeats({ event }: { event: SwarmEvent }) {
  const [since] = useQuery("since");
  const [until] = useQuery("until");
  if (event.count < 2) return null;
  const search = `${event.name} ${event.reason}`;
  const link = href(["events"], { search, ungrouped: "1", since, until });
  return (
    <a
      class="repeats"
      href={link}
      title={`First on ${new Date(event.first_at_ms).toLocaleString()}`}
    >
      {count(event.count)} times
    </a>
  );
}

/** The event that the URL names is marked, and scrolled into view. */
function EventType({ event }: { event: SwarmEvent }) {
  const isOpened = useQuery("event")[0] === event.id;
  const element = useRef<HTMLSpanElement>(null);
  useEffect(() => {
    if (isOpened) element.current?.closest("tr")?.scrollIntoView({ block: "nearest" });
  }, [isOpened]);
  return (
    <span ref={element} aria-current={isOpened || undefined}>
      <Badge tone={event.tone}>{words(event.reason)}</Badge>
    </span>
  );
}

const COLUMNS: Column<SwarmEvent>[] = [
  { title: "Event", cell: (event) => <EventType event={event} /> },
  { title: "Object", cell: (event) => <EventSubject event={event} /> },
  {
    title: "Message",
    cell: (event) => (
      <div class="wrap">
        {event.message} <Repeats event={event} />
      </div>
    ),
  },
  { title: "Time", cell: (event) => <ClockTime ms={event.at_ms} /> },
];

/** `object` is an ID or a name. swarmpy/dashboard/related_events.py selects its events. */
export function EventTable({ object = "" }: { object?: string }) {
  const [warnings] = useQuery("warnings");
  const [ungrouped] = useQuery("ungrouped");
  const { since, until } = useTimeRange();
  return (
    <PagedTable
      label="Events"
      view="events"
      params={{ object, since, until, warnings: Boolean(warnings), ungrouped: Boolean(ungrouped) }}
      columns={COLUMNS}
      filters={
        <>
          <Toggle name="warnings" label="Warnings only" />
          <Toggle name="ungrouped" label="List repeats" />
          <TimeRange />
        </>
      }
    />
  );
}

export function Events() {
  return (
    <Page title="Events">
      <EventTable />
    </Page>
  );
}
