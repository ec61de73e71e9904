export function bytes(value: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, value)) / 10));
  const scaled = value / 1024 ** power;
  return `${Number(scaled.toFixed(scaled < 10 ? 1 : 0))} ${units[power]}`;
}

export const cores = (value: number) => String(Number(value.toFixed(value < 10 ? 2 : 0)));

export const count = (value: number) => value.toLocaleString("en-US");

export const plural = (value: number, noun: string) =>
  `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** A leading name, such as shop_web.1 or system:admin, keeps its case. */
export const capitalize = (text: string) =>
  /^\S*[_:./]\S/.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1);

export function duration(ms: number): string {
  const seconds = Math.floor(Math.abs(ms) / 1000);
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

export const userName = (user: string) => user.replaceAll("system:serviceaccount:", "");

/** Turns "TasksFailing" into "Tasks failing". */
export const words = (reason: string) =>
  reason.replace(/(?<=[a-z])[A-Z](?=[a-z])/g, (letter) => ` ${letter.toLowerCase()}`);
