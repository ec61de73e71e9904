// The inputs of an action's dialog, and the parameters that their values become.
import { useId } from "preact/hooks";
import type { Params } from "../live";

/** `Field` in swarmpy/dashboard/views.py. */
export interface Field {
  name: string;
  label: string;
  kind: "text" | "password" | "number" | "select" | "checkbox" | "content" | "repeat";
  initial: string | number;
  options: [value: string, label: string][];
  hint: string;
  required: boolean;
  group: string;
}
export type Value = string | boolean | File;
export type Values = Record<string, Value>;

/** The largest config or secret. The server checks it too. */
const CONTENT_MAX_BYTES = 1 << 20;

export const initialValues = (fields: Field[]): Values =>
  Object.fromEntries(
    fields.map(({ name, kind, initial }) => [name, kind === "checkbox" ? false : String(initial)]),
  );

export const isTyped = ({ kind }: Field) => ["text", "password", "content"].includes(kind);

/** Returns a text that changes with each value on which a plan depends. */
export function inputKey(fields: Field[], values: Values): string {
  const planned = fields.filter(({ kind }) => kind !== "repeat").map(({ name }) => values[name]);
  return JSON.stringify(
    planned.map((value) => (value instanceof File ? [value.name, value.lastModified] : value)),
  );
}

/**
 * Throws an Error if a file is too large or cannot be read.
 * A `repeat` field counts as filled in: a plan does not need it, and the form requires it.
 */
export async function paramsOf(fields: Field[], values: Values, subject: string): Promise<Params> {
  const params: Params = {};
  for (const { name, kind } of fields) {
    const value = values[name] ?? "";
    if (kind === "content") params[name] = await base64(new Blob([value as string | File]));
    else if (kind === "repeat") params[name] = subject;
    else if (kind === "number") params[name] = Number(value);
    else params[name] = kind === "text" ? String(value).trim() : value;
  }
  return params;
}

async function base64(content: Blob): Promise<string> {
  if (content.size > CONTENT_MAX_BYTES) throw new Error("the content is larger than 1 MiB");
  const bytes = new Uint8Array(await content.arrayBuffer());
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

interface Props {
  field: Field;
  subject: string;
  value: Value;
  onChange: (value: Value) => void;
}

export function FieldInput(props: Props) {
  const { field, value, onChange } = props;
  const id = useId();
  if (field.kind === "checkbox") {
    return (
      <label class="check">
        <input type="checkbox" checked={value === true} onChange={() => onChange(!value)} />
        {field.label}
      </label>
    );
  }
  return (
    <div class="field">
      <label for={id}>{field.label}</label>
      <Control {...props} id={id} />
      {field.hint && (
        <p id={`${id}-hint`} class="hint">
          {field.hint}
        </p>
      )}
    </div>
  );
}

function Control({ field, subject, value, onChange, id }: Props & { id: string }) {
  const common = {
    id,
    value: typeof value === "string" ? value : "",
    "aria-describedby": field.hint ? `${id}-hint` : undefined,
    onInput: (event: Event) => onChange((event.currentTarget as HTMLInputElement).value),
  };
  const typed = { ...common, required: field.required, spellcheck: false, autocomplete: "off" };
  switch (field.kind) {
    case "select":
      return (
        <select {...common}>
          {field.options.map(([option, label]) => (
            <option key={option} value={option}>
              {label}
            </option>
          ))}
        </select>
      );
    case "content":
      return (
        <>
          <textarea
            {...typed}
            class="mono"
            rows={field.initial ? 12 : 4}
            wrap="off"
            disabled={value instanceof File}
            placeholder={value instanceof File ? value.name : "Type it, or choose a file"}
          />
          <input
            type="file"
            aria-label={`File for ${field.label}`}
            onChange={(event) => onChange(event.currentTarget.files?.[0] ?? "")}
          />
        </>
      );
    case "number":
      return <input {...typed} type="number" min="0" />;
    case "password":
      return <input {...typed} type="password" autocomplete="new-password" />;
    case "repeat":
      return <input {...typed} pattern={subject.replace(/\W/gu, literal)} title={subject} />;
    default:
      return <input {...typed} autocapitalize="off" />;
  }
}

const literal = (character: string) => `\\u{${character.codePointAt(0)?.toString(16)}}`;
