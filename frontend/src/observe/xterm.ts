// Connects xterm.js to the server. This module is loaded when the first terminal is opened.
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import { type ApiError, requireLogin } from "../live";

export interface Ending {
  exit_code?: number;
  error?: ApiError;
}

const CLOSE_UNAUTHENTICATED = 4401;
const INPUT_MAX_BYTES = 32 * 1024;
/** Output that xterm.js has not processed yet. Beyond this, further output is dropped. */
const BACKLOG_MAX_BYTES = 8 << 20;
const COLORS = ["black", "red", "green", "yellow", "blue", "magenta", "cyan", "white"];

// xterm.js sets style attributes and creates <style> elements, which the content security policy
// forbids. Both are sent through the CSS object model instead, which it allows.
HTMLSpanElement.prototype.setAttribute = function (this: HTMLSpanElement, name, value) {
  if (name === "style") this.style.cssText = value;
  else Element.prototype.setAttribute.call(this, name, value);
};
/** The style sheets that stand in for those elements. A page has one terminal at a time. */
const sheets: CSSStyleSheet[] = [];
const createElement = document.createElement.bind(document);
document.createElement = (tag: string, options?: ElementCreationOptions) => {
  if (tag !== "style") return createElement(tag, options);
  const sheet = new CSSStyleSheet();
  sheets.push(sheet);
  document.adoptedStyleSheets.push(sheet);
  return Object.defineProperty(createElement("template"), "textContent", {
    set: (css) => sheet.replaceSync(css),
  });
};

function themeOf(css: CSSStyleDeclaration) {
  const color = (index: number) => css.getPropertyValue(`--ansi-${index}`);
  const bright = (name: string) => `bright${name.charAt(0).toUpperCase()}${name.slice(1)}`;
  return {
    background: css.backgroundColor,
    foreground: css.color,
    ...Object.fromEntries(COLORS.map((name, index) => [name, color(index)])),
    ...Object.fromEntries(COLORS.map((name, index) => [bright(name), color(index + 8)])),
  };
}

/** Opens a terminal in `parent`. The returned function ends the command and removes it. */
export function openTerminal(
  parent: HTMLElement,
  url: string,
  on: { end: (ending: Ending) => void; leave: () => void },
): () => void {
  const css = getComputedStyle(parent.closest(".console") ?? parent);
  const terminal = new Terminal({
    fontFamily: css.fontFamily,
    fontSize: 13,
    lineHeight: 1.2,
    cursorBlink: true,
    minimumContrastRatio: 4.5,
    scrollback: 5000,
    theme: themeOf(css),
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(parent);
  fit.fit();
  terminal.focus();
  terminal.attachCustomKeyEventHandler((event) => {
    const leaves = event.key === "Tab" && event.shiftKey;
    if (leaves && event.type === "keydown") {
      event.preventDefault();
      on.leave();
    }
    return !leaves;
  });

  const socket = new WebSocket(url);
  socket.binaryType = "arraybuffer";
  const early: (string | Uint8Array<ArrayBuffer>)[] = [];
  const send = (data: (typeof early)[number]) => {
    if (socket.readyState === WebSocket.CONNECTING) early.push(data);
    else if (socket.readyState === WebSocket.OPEN) socket.send(data);
  };
  const sendSize = () => send(JSON.stringify({ columns: terminal.cols, rows: terminal.rows }));
  sendSize();
  terminal.onResize(sendSize);
  terminal.onData((text) => {
    const data = new TextEncoder().encode(text);
    for (let at = 0; at < data.length; at += INPUT_MAX_BYTES) {
      send(data.slice(at, at + INPUT_MAX_BYTES));
    }
  });
  socket.onopen = () => early.splice(0).forEach(send);
  let ending: Ending = {};
  let backlog = 0;
  socket.onmessage = ({ data }) => {
    if (typeof data === "string") ending = JSON.parse(data);
    else if (backlog < BACKLOG_MAX_BYTES) {
      backlog += data.byteLength;
      terminal.write(new Uint8Array(data), () => {
        backlog -= data.byteLength;
      });
    }
  };
  socket.onclose = (event) => {
    if (event.code === CLOSE_UNAUTHENTICATED) return requireLogin();
    terminal.write("\x1b[?25l"); // hides the cursor
    on.end(ending);
  };
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(parent);

  return () => {
    observer.disconnect();
    socket.onclose = socket.onmessage = null;
    socket.close();
    terminal.dispose();
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((s) => !sheets.includes(s));
    sheets.length = 0;
  };
}
