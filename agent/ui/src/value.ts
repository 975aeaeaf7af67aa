// A key's value as text in an editor. What nobody typed stays as it is, byte by byte.

export const BOM = "\uFEFF";

/** `null`: it is no text, or has line ends of old Macs, and an editor would damage it. */
export function textOf(bytes: Uint8Array): string | null {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return /[^\P{Cc}\t\n\r]|\r(?!\n)/u.test(text) ? null : text;
  } catch {
    return null;
  }
}

export type LineEndings = "LF" | "CRLF" | "mixed";

/** A value in the editor. Its line endings are kept apart from its text, so that no edit, undo or paste changes them. */
export interface Edit {
  /** As a textarea has it: with line feeds, and without a byte order mark. */
  text: string;
  endings: LineEndings;
}

export function editOf(value: string): Edit {
  const endings = !value.includes("\r\n") ? "LF" : /(^|[^\r])\n/.test(value) ? "mixed" : "CRLF";
  return { text: value.replace(/^\uFEFF/, "").replaceAll("\r\n", "\n"), endings };
}

/** Each line keeps the ending that it has in `original`, and a new line gets that of the first. */
function withMixedEndings(text: string, original: string): string {
  const lines = [...original.replace(/^\uFEFF/, "").matchAll(/^([^\r\n]*)(\r?\n)/gm)];
  const known = Map.groupBy(lines, ([, line]) => line);
  return text.replace(/(?<![^\n])([^\n]*)\n/g, (_, line: string) => line + ((known.get(line)?.shift() ?? lines[0])?.[2] ?? "\n"));
}

/** The value to store. `original` is the value with which the edit began. */
export function valueOf({ text, endings }: Edit, original: string): string {
  const mark = original.startsWith(BOM) && !text.startsWith(BOM) ? BOM : "";
  return mark + (endings === "mixed" ? withMixedEndings(text, original) : text.replaceAll("\n", endings === "CRLF" ? "\r\n" : "\n"));
}
