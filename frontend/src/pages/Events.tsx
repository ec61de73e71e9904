import { Badge, Page, Time, type Tone } from "../components/basics";
import { type Column, PagedTable, Toggle } from "../components/Table";
import { words } from "../format";
import { href, useQuery } from "../router";

export interface SwarmEvent {
  id: string;
  at_ms: number;
  tone: Tone;
  reason: string;
  name: string;
  message: string;
  link: string[] | null;
}

export function EventSubject({ event }: { event: SwarmEvent }) {
  return event.link ? <a href={href(event.link)}>{event.name}</a> : <span>{event.name}</span>;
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
        {event.message}
      </div>
    ),
  },
  { title: "Time", cell: (event) => <Time ms={event.at_ms} /> },
];

/** `object` is an ID, or the name of a service, which includes the events of its tasks. */
export function EventTable({ object = "" }: { object?: string }) {
  const [warnings] = useQuery("warnings");
  return (
    <PagedTable
      label="Events"
      view="events"
      params={{ object, warnings: Boolean(warnings) }}
      columns={COLUMNS}
      filters={<Toggle name="warnings" label="Warnings only" />}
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
