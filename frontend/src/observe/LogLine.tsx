// One line of a log, with its colors and the matches of a search.
import type { ComponentChildren } from "preact";
import { ClockTime } from "../components/ClockTime";
import type { Span } from "./ansi";
import type { Line } from "./log";

export function LogLine({ line, source, wanted }: { line: Line; source: string; wanted: string }) {
  const hue = [...source].reduce((sum, letter) => sum + letter.charCodeAt(0), 0) % 5;
  let offset = 0;
  const marks: [number, number][] = [];
  for (let at = wanted ? line.plain.indexOf(wanted) : -1; at >= 0 && marks.length < 20;) {
    marks.push([at, at + wanted.length]);
    at = line.plain.indexOf(wanted, at + wanted.length);
  }
  return (
    <div class="line" data-key={line.key}>
      <ClockTime ms={line.at_ms} />
      {source && (
        <span class="source" style={{ color: `var(--ansi-${hue + 2})` }}>
          {source}
        </span>
      )}
      <span class="text">
        {line.spans.map((span) => {
          const start = offset;
          offset += span.text.length;
          return (
            <span key={start} style={cssOf(span)}>
              {highlighted(span.text, start, marks)}
            </span>
          );
        })}
      </span>
    </div>
  );
}

/** `marks` are ranges of the whole line, in which `text` begins at `start`. */
function highlighted(text: string, start: number, marks: [number, number][]) {
  const parts: ComponentChildren[] = [];
  let done = 0;
  for (const mark of marks) {
    const [from = 0, to = 0] = mark.map((at) => Math.max(0, Math.min(text.length, at - start)));
    if (from === to) continue;
    parts.push(text.slice(done, from), <mark>{text.slice(from, to)}</mark>);
    done = to;
  }
  return [...parts, text.slice(done)];
}

/** Text is kept light and backgrounds dark, so that every combination is readable. */
function cssOf({ color, background, bold, faint, italic, underline }: Span) {
  const css = (value: number | string) =>
    typeof value === "number" ? `var(--ansi-${value})` : `rgb(${value})`;
  const plain = faint ? "var(--ansi-8)" : undefined;
  return {
    color: color === undefined ? plain : `oklch(from ${css(color)} max(l, 0.74) c h)`,
    background:
      background === undefined ? undefined : `oklch(from ${css(background)} 0.33 min(c, 0.1) h)`,
    fontWeight: bold ? 700 : undefined,
    fontStyle: italic ? "italic" : undefined,
    textDecoration: underline ? "underline" : undefined,
  };
}
