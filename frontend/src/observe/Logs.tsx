// The logs of a stack, service or task, each with the choice of its sources.
import { useRef } from "preact/hooks";
import { Loaded } from "../components/basics";
import { clockTime } from "../components/ClockTime";
import { useTimeRange } from "../components/TimeRange";
import { useView } from "../live";
import { useQuery } from "../router";
import type { TaskChoices } from "./choices";
import { LogCard } from "./LogCard";

/** An estimate that sizes the backlog of a stack. The true number would restart the stream. */
const TASKS_PER_SERVICE = 5;

interface StackSources {
  name: string;
  services: { id: string; name: string }[];
  limit: number;
  tasks: Record<string, string>;
}

export function StackLogs({ id }: { id: string }) {
  const view = useView<StackSources>("stack_log_sources", { id });
  const [service, setService] = useQuery("service");
  const [find] = useQuery("find");
  const { at, isSet: hasRange } = useTimeRange();
  // The names of deleted tasks are kept, because their lines are.
  const names = useRef(new Map<string, string>()).current;
  if (!view.data) return <Loaded view={view}>{() => null}</Loaded>;
  const { name: stack, services, limit, tasks } = view.data;
  for (const [task, name] of Object.entries(tasks)) names.set(task, name);
  const chosen = services.find((item) => item.name === service);
  const ids = (chosen ? [chosen] : services.slice(0, limit)).map((item) => item.id);
  // This also has the logs of cron runs and of services that the stack no longer has.
  const retained = { stack: id, target: chosen?.name ?? "" };
  const current = { target: ids.join(" "), tasks: TASKS_PER_SERVICE * ids.length };
  const isLimited = services.length > limit && !(find || at || hasRange);
  return (
    <LogCard
      params={ids.length ? current : retained}
      searchParams={retained}
      containers={[]}
      names={names}
      prefix={`${stack}_`}
    >
      <select
        aria-label="Service"
        value={chosen?.name ?? ""}
        onChange={(event) => setService(event.currentTarget.value)}
      >
        <option value="">{isLimited ? `The first ${limit} services` : "All services"}</option>
        {services.map((item) => (
          <option key={item.id}>{item.name}</option>
        ))}
      </select>
    </LogCard>
  );
}

export function ServiceLogs({ id, containers }: { id: string; containers: string[] }) {
  const view = useView<TaskChoices>("task_choices", { service: id });
  const choices = view.data;
  const [task, setTask] = useQuery("task");
  const tasks = useRef(0);
  if (!choices) return <Loaded view={view}>{() => null}</Loaded>;
  tasks.current ||= Math.max(1, choices.total);
  const names = new Map([...choices.current, ...choices.ended].map((item) => [item.id, item.name]));
  return (
    <LogCard
      params={task ? { target: task } : { target: id, tasks: tasks.current }}
      containers={containers}
      names={task ? undefined : names}
    >
      <select
        aria-label="Task"
        value={task}
        onChange={(event) => setTask(event.currentTarget.value)}
      >
        <option value="">All tasks</option>
        {choices.current.map((item) => (
          <option key={item.id} value={item.id}>
            {item.name} on {item.node}
          </option>
        ))}
        {choices.ended.length > 0 && (
          <optgroup label="Previous runs">
            {choices.ended.map((item) => (
              <option key={item.id} value={item.id}>
                {item.name} at {clockTime(item.at_ms)}: {item.outcome.slice(0, 60)}
              </option>
            ))}
          </optgroup>
        )}
      </select>
    </LogCard>
  );
}

export function TaskLogs(props: { id: string; containers: string[]; started?: boolean }) {
  const hasPrevious = useView<{ exists: boolean }>("previous_run", { task: props.id }).data?.exists;
  const [run, setRun] = useQuery("run");
  const previous = run ? run === "previous" : props.started === false && Boolean(hasPrevious);
  return (
    <LogCard params={{ target: props.id, previous }} containers={props.containers}>
      {hasPrevious && (
        <label class="check">
          <input
            type="checkbox"
            checked={previous}
            onChange={() => setRun(previous ? "current" : "previous")}
          />
          Previous run
        </label>
      )}
    </LogCard>
  );
}
