// A log with its search, its range of time, and the buttons that load more of it.
import { ArrowDownToLine } from "lucide";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { ErrorNotice, Icon, SearchBox } from "../components/basics";
import { ClockTime } from "../components/ClockTime";
import { Warnings } from "../components/Table";
import { clearTimeRange, TimeRange, useTimeRange } from "../components/TimeRange";
import { plural } from "../format";
import type { Params } from "../live";
import { useQuery } from "../router";
import { ContainerSelect } from "./choices";
import { reveal, useFillWindow } from "./fill";
import { LogLine } from "./LogLine";
import { type Direction, type Excerpt, type Line, type Log, useLog, usePaused } from "./log";

/** The nodes search once the user has stopped typing for this long. */
const SEARCH_DELAY_MS = 400;

interface Props {
  params: Params;
  /** Replaces `params` when text or a time is searched. */
  searchParams?: Params;
  containers: string[];
  /** Task names by id, to show in front of each line. */
  names?: Map<string, string>;
  /** Left out of the names of tasks. */
  prefix?: string;
  children?: ComponentChildren;
}

export function LogCard(props: Props) {
  const { params, searchParams = params, containers, names, prefix = "" } = props;
  const [container, setContainer] = useQuery("container");
  const [search, setSearch] = useQuery("find");
  const find = useSettled(search, SEARCH_DELAY_MS);
  const { at, since, until, isSet: hasRange } = useTimeRange();
  const isSearch = Boolean(find || at || hasRange);
  // From a selected time, the user can read on beyond the range.
  const time = at ? { at, since: 0, until: 0 } : { at, since, until };
  const request = { ...(isSearch ? searchParams : params), ...time, container, find };
  const log = useLog(request);
  const { paused, shown, pause, resume, load } = usePaused(request, log);
  const isFollowing = !paused && !at;
  const isSearching = search !== find || (isSearch && !log.hasResult && !log.error);
  const error = log.error ?? paused?.error;
  const wanted = search.toLowerCase();
  // The loaded lines are filtered at once, until those of the search replace them.
  const lines = wanted ? shown.lines.filter((line) => line.plain.includes(wanted)) : shown.lines;

  const box = useRef<HTMLDivElement>(null);
  useFillWindow(box);
  const hasContent = Boolean(log.hasResult) || log.lines.length > 0;
  useLayoutEffect(() => {
    if (!hasContent) return;
    reveal(box.current);
    scrollToMiddle(box.current, ".selected-time");
  }, [hasContent]);
  useLayoutEffect(() => {
    if (isFollowing) box.current?.scrollTo(0, box.current.scrollHeight);
  }, [log.lines, isFollowing, wanted]);
  useLayoutEffect(() => {
    const joint_ms = paused?.joint_ms;
    if (!joint_ms) return;
    const joint = lines.find((line) => line.at_ms >= joint_ms);
    if (joint) scrollToMiddle(box.current, `[data-key="${joint.key}"]`);
  }, [paused?.joint_ms]);

  // Elements are reused, so that a new batch renders only its own lines.
  const elements = useMemo(() => new WeakMap<Line, ComponentChildren>(), [wanted, names?.size]);
  const elementOf = (line: Line) => {
    if (!elements.has(line)) {
      const given = line.taskName.slice(line.taskName.startsWith(prefix) ? prefix.length : 0);
      const task = names && (names.get(line.task) ?? (given || line.task.slice(0, 8)));
      const source = [task, containers.length > 1 && line.container].filter(Boolean).join("/");
      elements.set(line, <LogLine key={line.key} line={line} source={source} wanted={wanted} />);
    }
    return elements.get(line);
  };
  const rows = lines.map(elementOf);
  if (at && shown.earlier_ms <= at && at <= shown.later_ms) {
    const position = lines.filter((line) => line.at_ms < at).length;
    rows.splice(position, 0, <SelectedTime key="selected" at_ms={at} />);
  }
  const pageButton = (direction: Direction) => (
    <PageButton
      key={`${direction} ${JSON.stringify(request)}`}
      direction={direction}
      shown={shown}
      isLoading={paused?.loading === direction}
      onClick={() => load(direction)}
    />
  );

  function onScroll({ scrollTop, scrollHeight, clientHeight }: HTMLElement) {
    const isAtEnd = scrollHeight - scrollTop - clientHeight < 30;
    if (!isAtEnd && box.current?.contains(document.activeElement)) stopFollowing();
  }
  function stopFollowing() {
    if (isFollowing && hasContent) pause();
  }
  function toggleFollowing() {
    if (at) clearTimeRange();
    else if (paused) resume();
    else pause();
  }

  return (
    <div class="card">
      <div class="toolbar">
        <SearchBox label="Search logs" value={search} onChange={setSearch} />
        {props.children}
        <ContainerSelect names={containers} value={container} onChange={setContainer} all />
        {at ? (
          <span>
            Around <ClockTime ms={at} />
          </span>
        ) : (
          <TimeRange />
        )}
        <span class="pager">
          {isSearching ? "Searching…" : plural(lines.length, wanted ? "matching line" : "line")}
          <button type="button" class="toggle" aria-pressed={isFollowing} onClick={toggleFollowing}>
            <Icon of={ArrowDownToLine} />
            Follow
          </button>
        </span>
      </div>
      <Warnings texts={shown.warnings} />
      {error && <ErrorNotice error={error} />}
      <div
        class="console log"
        ref={box}
        role="log"
        aria-live="off"
        aria-label="Log"
        aria-busy={isSearching}
        tabIndex={0}
        onWheel={(event) => event.deltaY < 0 && stopFollowing()}
        onTouchMove={stopFollowing}
        onScroll={(event) => onScroll(event.currentTarget)}
      >
        {log.hasResult && pageButton("earlier")}
        {rows}
        {!lines.length && !error && (
          <p class="note">{isSearching ? "Searching…" : emptyText(log, wanted)}</p>
        )}
        {log.hasResult && pageButton("later")}
        {log.skipped > 0 && (
          <p class="note">{plural(log.skipped, "line")} arrived too fast to be shown.</p>
        )}
        {log.ended && lines.length > 0 && !shown.later_ms && (
          <p class="note">{until ? "End of the selected range." : "End of log."}</p>
        )}
      </div>
    </div>
  );
}

/** Returns a value once it has stayed the same for `delay_ms`. */
function useSettled(value: string, delay_ms: number): string {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), delay_ms);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}

/** Scrolls only the box, and not the page. */
function scrollToMiddle(box: HTMLElement | null, selector: string) {
  const element = box?.querySelector<HTMLElement>(selector);
  if (box && element) box.scrollTo(0, element.offsetTop - box.clientHeight / 2);
}

function emptyText(log: Log, wanted: string): string {
  if (wanted) return log.ended ? "No line matches." : "No line matches yet.";
  return log.ended ? "No output." : "Waiting for output…";
}

function SelectedTime({ at_ms }: { at_ms: number }) {
  return (
    <p class="selected-time">
      <ClockTime ms={at_ms} /> Selected time
    </p>
  );
}

/** Once it was used, it stays when there is no further page, and so keeps the keyboard's focus. */
function PageButton(props: {
  direction: Direction;
  shown: Excerpt;
  isLoading: boolean;
  onClick: () => void;
}) {
  const { direction, shown, isLoading } = props;
  const [wasUsed, setWasUsed] = useState(false);
  const hasPage = (direction === "earlier" ? shown.earlier_ms : shown.later_ms) > 0;
  if (!hasPage && !wasUsed) return null;
  function click() {
    setWasUsed(true);
    if (hasPage && !isLoading) props.onClick();
  }
  const label = hasPage ? `Load ${direction} lines` : `No ${direction} lines`;
  return (
    <button type="button" class="load" aria-disabled={!hasPage || isLoading} onClick={click}>
      {isLoading ? "Loading…" : label}
    </button>
  );
}
