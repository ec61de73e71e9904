// Edits that were not deployed. They are kept only in memory, because they can contain passwords.
import { useLayoutEffect, useState } from "preact/hooks";
import { connection } from "../live";

export interface Draft {
  name: string;
  text: string;
  variables: string;
  /** The version of the stack from which the edit started. */
  seen: Record<string, string>;
}

const drafts = new Map<string, Draft>();
addEventListener("beforeunload", (event) => {
  if (drafts.size) event.preventDefault();
});

/** Continues the user's draft with this `id`, or starts one from `initial`. */
export function useDraft(id: string, initial: Draft) {
  const key = JSON.stringify([connection.value.user, id]);
  const [isResumed, setResumed] = useState(drafts.has(key));
  const [draft, setDraft] = useState(drafts.get(key) ?? initial);
  useLayoutEffect(() => {
    const { name, text, variables } = draft;
    if (name === initial.name && text === initial.text && !variables) drafts.delete(key);
    else drafts.set(key, draft);
  }, [draft]);
  return {
    draft,
    isResumed,
    change: (fields: Partial<Draft>) => setDraft((old) => ({ ...old, ...fields })),
    discard() {
      drafts.delete(key);
      setDraft(initial);
      setResumed(false);
    },
    forget: () => drafts.delete(key),
  };
}
