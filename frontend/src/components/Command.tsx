import { Check, Copy } from "lucide";
import { useRef, useState } from "preact/hooks";
import { Icon } from "./basics";

/** A shell command with a button that copies it. */
export function Command({ text }: { text: string }) {
  const code = useRef<HTMLElement>(null);
  const [isCopied, setCopied] = useState(false);
  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(true);
    } catch {
      // Without access to the clipboard, the user copies the selection.
      if (code.current) getSelection()?.selectAllChildren(code.current);
    }
  }
  return (
    <div class="command">
      <code ref={code}>{text}</code>
      <button type="button" class="ghost" aria-label={isCopied ? "Copied" : "Copy"} onClick={copy}>
        <Icon of={isCopied ? Check : Copy} />
      </button>
    </div>
  );
}
