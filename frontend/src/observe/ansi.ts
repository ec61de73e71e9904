// Splits a log line into styled spans. Colours and text attributes are kept; every other escape
// sequence and control character is dropped (ECMA-48).

export interface Style {
  /** An index into the 16-colour palette, or "r g b". */
  color?: number | string;
  background?: number | string;
  bold?: boolean;
  faint?: boolean;
  italic?: boolean;
  underline?: boolean;
}
export interface Span extends Style {
  text: string;
}

const SEQUENCE = new RegExp(
  [
    "\\x1b\\[([0-?]*)[ -/]*([@-~]|$)", // control sequence
    "\\x1b[\\]PX^_][^\\x07\\x1b]*(?:\\x07|\\x1b\\\\)?", // string, such as a title or a hyperlink
    "\\x1b[ -/]*[0-~]?", // any other escape sequence
    "[\\x00-\\x08\\x0a-\\x1f\\x7f-\\x9f\\u202a-\\u202e\\u2066-\\u2069]", // also bidi overrides
  ].join("|"),
  "g",
);
/** Further changes of style in one line are ignored, which bounds the size of the page. */
const SPANS_MAX = 100;
const ATTRIBUTES: Record<number, Style> = {
  1: { bold: true },
  2: { faint: true },
  3: { italic: true },
  4: { underline: true },
  22: { bold: false, faint: false },
  23: { italic: false },
  24: { underline: false },
  39: { color: undefined },
  49: { background: undefined },
};

/** Returns the spans, and the style in which the next line of the same stream starts. */
export function parseAnsi(line: string, initial: Style = {}): [Span[], Style] {
  const spans: Span[] = [];
  let style = initial;
  let start = 0;
  const add = (text: string) => {
    const last = spans[SPANS_MAX - 1];
    if (last) last.text += text;
    else if (text) spans.push({ ...style, text });
  };
  for (const match of line.matchAll(SEQUENCE)) {
    add(line.slice(start, match.index));
    start = match.index + match[0].length;
    if (match[2] === "m") style = apply(style, match[1] ?? "");
  }
  add(line.slice(start));
  return [spans, style];
}

function apply(before: Style, parameters: string): Style {
  let style = { ...before };
  const codes = parameters.replace(/:2::/g, ":2:").split(/[;:]/).map(Number);
  for (let code = codes.shift(); code !== undefined; code = codes.shift()) {
    const key = (code >= 40 && code < 50) || code >= 100 ? "background" : "color";
    if (code === 0) style = {};
    else if (code in ATTRIBUTES) Object.assign(style, ATTRIBUTES[code]);
    else if (code === 38 || code === 48) style[key] = extended(codes);
    else if (code >= 30 && code <= 47) style[key] = code % 10;
    else if (code >= 90 && code <= 107 && code % 10 < 8) style[key] = (code % 10) + 8;
  }
  return style;
}

/** Consumes "5;N" for the 256-colour palette, or "2;R;G;B". */
function extended(codes: number[]): number | string {
  const byte = () => Math.min(255, codes.shift() || 0);
  if (codes.shift() !== 5) return `${byte()} ${byte()} ${byte()}`;
  const index = byte();
  if (index < 16) return index;
  if (index >= 232) return new Array(3).fill(8 + (index - 232) * 10).join(" ");
  const level = (divisor: number) => Math.floor((index - 16) / divisor) % 6;
  return [level(36), level(6), level(1)].map((step) => step && 55 + step * 40).join(" ");
}
