// A terminal in a container. It connects only on request, because each one is audited.
import { SquareTerminal } from "lucide";
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { Badge, Empty, ErrorNotice, Icon, Loaded } from "../components/basics";
import { socketUrl, useView } from "../live";
import { useLeaveQuestion } from "../router";
import { ContainerSelect, type TaskChoices } from "./choices";
import { reveal, useFillWindow } from "./fill";
import type { Ending } from "./xterm";

const NOT_LOADED = { kind: "", message: "the terminal did not load", remedy: "Reload the page." };
const LEAVE_QUESTION = "The terminal is still running a command. Leave and interrupt it?";

export function ServiceTerminal({ id, containers }: { id: string; containers: string[] }) {
  const view = useView<TaskChoices>("task_choices", { service: id });
  const [chosen, setChosen] = useState("");
  const running = view.data?.current.filter((task) => task.running) ?? [];
  const task = running.find((item) => item.id === chosen) ?? running[0];
  if (!view.data) return <Loaded view={view}>{() => null}</Loaded>;
  return (
    <TaskTerminal id={task?.id ?? ""} running={Boolean(task)} containers={containers}>
      {task && (
        <select
          aria-label="Task"
          value={task.id}
          onChange={(event) => setChosen(event.currentTarget.value)}
        >
          {running.map((item) => (
            <option key={item.id} value={item.id}>
              {item.name} on {item.node}
            </option>
          ))}
        </select>
      )}
    </TaskTerminal>
  );
}

export function TaskTerminal(props: {
  id: string;
  running: boolean;
  containers: string[];
  children?: ComponentChildren;
}) {
  const [container, setContainer] = useState("");
  const [command, setCommand] = useState("");
  const [session, setSession] = useState<{ query: string }>();
  const [ending, setEnding] = useState<Ending>();
  const screen = useRef<HTMLDivElement>(null);
  const button = useRef<HTMLButtonElement>(null);
  const box = useRef<HTMLDivElement>(null);
  useFillWindow(box);
  const isOpen = Boolean(session && !ending);
  useLeaveQuestion(isOpen ? LEAVE_QUESTION : "");

  useEffect(() => {
    if (!session) return;
    let close: (() => void) | undefined;
    let isCancelled = false;
    import("./xterm").then(
      ({ openTerminal }) => {
        if (isCancelled || !screen.current) return;
        close = openTerminal(screen.current, socketUrl(`api/terminal?${session.query}`), {
          end: setEnding,
          leave: () => button.current?.focus(),
        });
        reveal(box.current);
      },
      () => setEnding({ error: NOT_LOADED }),
    );
    return () => {
      isCancelled = true;
      close?.();
    };
  }, [session]);

  function submit(event: Event) {
    event.preventDefault();
    const query = new URLSearchParams({ task: props.id, container, command }).toString();
    setEnding(undefined);
    setSession(isOpen ? undefined : { query });
  }

  if (!props.running && !session) {
    return (
      <div class="card">
        <Empty>A terminal needs a running task.</Empty>
      </div>
    );
  }
  return (
    <div class="card">
      <form class="toolbar" onSubmit={submit}>
        <fieldset disabled={isOpen}>
          {props.children}
          <ContainerSelect names={props.containers} value={container} onChange={setContainer} />
          <input
            class="mono"
            aria-label="Command"
            placeholder="bash or sh"
            spellcheck={false}
            value={command}
            onInput={(event) => setCommand(event.currentTarget.value)}
          />
        </fieldset>
        <button
          type="submit"
          ref={button}
          class={isOpen ? undefined : "primary"}
          disabled={!isOpen && !props.running}
        >
          {isOpen ? "Disconnect" : "Connect"}
        </button>
        <span class="pager" role="status">
          {isOpen && "Shift+Tab leaves the terminal"}
          {ending && !ending.error && (
            <Badge tone={ending.exit_code === 0 ? "neutral" : "warn"}>
              {ending.exit_code === undefined
                ? "Connection lost"
                : `Exited with code ${ending.exit_code}`}
            </Badge>
          )}
        </span>
      </form>
      {ending?.error && <ErrorNotice error={ending.error} />}
      <div class="console shell" ref={box}>
        {session ? (
          <div key="screen" class="screen" ref={screen} />
        ) : (
          <div class="idle">
            <Icon of={SquareTerminal} />
            <p>Connect to run a shell in the container. The audit log records that you did.</p>
          </div>
        )}
      </div>
    </div>
  );
}
