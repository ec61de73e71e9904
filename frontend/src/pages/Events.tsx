import { Badge, Page, Time, type Tone } from "../components/basics";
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

const COLUMNS: Column<SwarmEvent>[] = [
  { title: "Object", cell: (event) => <EventSubject event={event} />, optional: true },
  {
    title: "Event",
    cell: (event) => <Badge tone={event.tone}>{words(event.reason)}</Badge>,
    optional: true,
  },
  {
    title: "Message",
    cell: (event) => (
      <div class="wrap">
        <div class="phone-only">
          <EventSubject event={event} />
        </div>
        {event.message} <Repeats event={event} />
      </div>
    ),
  },
  { title: "Time", cell: (event) => <Time ms={event.at_ms} /> },
];

/** `object` is an ID or a name. A stack includes its objects, and a service its tasks. */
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
