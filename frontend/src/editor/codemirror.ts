// A YAML editor on CodeMirror. This module is loaded when the first editor is opened.
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { RangeSet, StateEffect, StateField } from "@codemirror/state";
import {
  Decoration,
  type DecorationSet,
  EditorView,
  keymap,
  lineNumbers,
  MatchDecorator,
  ViewPlugin,
  type ViewUpdate,
} from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { VARIABLE } from "./variables";

export type Marks = Map<number, "bad" | "warn">;
export interface CodeEditor {
  setText: (text: string) => void;
  /** Tints lines, by their numbers, until the text changes. */
  mark: (marks: Marks) => void;
  /** Selects from a position to the end of its line. */
  select: (line: number, column: number) => void;
  destroy: () => void;
}

const THEME = EditorView.theme({
  "&": { maxHeight: "62vh", fontSize: "13px" },
  "&.cm-focused": { outline: "2px solid var(--accent)", outlineOffset: "-2px" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "20px" },
  ".cm-content, .cm-gutter": { minHeight: "320px" },
  ".cm-content": { padding: "10px 0", caretColor: "var(--text)" },
  ".cm-line": { padding: "0 12px" },
  ".cm-gutters": {
    background: "var(--raised)",
    borderColor: "var(--border)",
    color: "var(--muted)",
  },
  ".cm-lineNumbers .cm-gutterElement": { minWidth: "44px", padding: "0 10px" },
  ".cm-line.bad": { background: "var(--bad-bg)" },
  ".cm-line.warn": { background: "var(--warn-bg)" },
  ".variable, .variable *": { color: "var(--warn)", fontWeight: "600" },
});
const COLORS = HighlightStyle.define([
  { tag: tags.propertyName, color: "var(--info)" },
  { tag: tags.string, color: "var(--ok)" },
  { tag: [tags.labelName, tags.typeName], color: "var(--bad)" },
  { tag: tags.comment, color: "var(--muted)", fontStyle: "italic" },
  { tag: [tags.punctuation, tags.meta], color: "var(--muted)" },
]);

const variableMatcher = new MatchDecorator({
  regexp: new RegExp(VARIABLE),
  decoration: (match) => (match[0] === "$$" ? null : Decoration.mark({ class: "variable" })),
});
const variables = ViewPlugin.define(
  (view) => ({
    found: variableMatcher.createDeco(view),
    update(update: ViewUpdate) {
      this.found = variableMatcher.updateDeco(update, this.found);
    },
  }),
  { decorations: (plugin) => plugin.found },
);

const setMarks = StateEffect.define<DecorationSet>();
const markedLines = StateField.define<DecorationSet>({
  create: () => Decoration.none,
  update: (marks, { effects, docChanged }) =>
    effects.find((effect) => effect.is(setMarks))?.value ?? (docChanged ? Decoration.none : marks),
  provide: (field) => EditorView.decorations.from(field),
});

/** Left to Chromium, typing over a selection adds inline styles, which the policy forbids. */
const replaceSelection = EditorView.domEventHandlers({
  beforeinput(event, view) {
    const { state } = view;
    if (event.inputType !== "insertText" || !event.data || state.selection.main.empty) return false;
    view.dispatch(state.replaceSelection(event.data), {
      userEvent: "input.type",
      scrollIntoView: true,
    });
    return true;
  },
});

/** Tab is not bound, so that it still moves the focus. */
export function openEditor(
  host: HTMLElement,
  label: string,
  text: string,
  on: { change: (text: string) => void; submit: () => void },
): CodeEditor {
  const submit = () => {
    on.submit();
    return true;
  };
  const view = new EditorView({
    doc: text,
    // In a shadow root CodeMirror uses constructed style sheets. In the document it would add a
    // <style> element, which the content security policy forbids.
    parent: host.shadowRoot ?? host.attachShadow({ mode: "open" }),
    extensions: [
      THEME,
      lineNumbers(),
      history(),
      yaml(),
      syntaxHighlighting(COLORS),
      variables,
      markedLines,
      replaceSelection,
      keymap.of([{ key: "Mod-Enter", run: submit }, ...defaultKeymap, ...historyKeymap]),
      EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" }),
      EditorView.updateListener.of((update) => {
        if (update.docChanged) on.change(update.state.doc.toString());
      }),
    ],
  });
  const lineAt = (number: number) => view.state.doc.line(Math.min(number, view.state.doc.lines));
  return {
    setText: (insert) => view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert } }),
    mark(marks) {
      const ranges = [...marks].map(([number, tone]) =>
        Decoration.line({ class: tone }).range(lineAt(number).from),
      );
      view.dispatch({ effects: setMarks.of(RangeSet.of(ranges, true)) });
    },
    select(number, column) {
      const { from, to } = lineAt(number);
      view.focus();
      view.dispatch({
        selection: { anchor: Math.min(to, from + column - 1), head: to },
        scrollIntoView: true,
      });
    },
    destroy: () => view.destroy(),
  };
}
