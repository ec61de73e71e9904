// Finds the variables of a Compose file, as a hint. Only the server interpolates them.

/** Matches $$, $NAME and ${NAME...}. */
export const VARIABLE = /\$(?:\$|([A-Za-z_]\w*)|\{([A-Za-z_]\w*)[^}\n]*\}?)/g;
/** The source of a config or secret: `environment: NAME`. */
const SOURCE = /\benvironment: +["']?([A-Za-z_]\w*)["']? *(?:[,}#]|$)/gm;

export function variablesIn(text: string): string[] {
  const code = text.replace(/^\s*#.*$/gm, "");
  const names = [...code.matchAll(VARIABLE), ...code.matchAll(SOURCE)].map(
    (match) => match[1] ?? match[2] ?? "",
  );
  return [...new Set(names)].filter((name) => name && name !== "COMPOSE_PROJECT_NAME");
}
