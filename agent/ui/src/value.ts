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

/** What a textarea makes of it: each line ends with a line feed. */
export const shown = (text: string) => text.replace(BOM, (mark, at) => (at ? mark : "")).replaceAll("\r\n", "\n");

/** The position in the text after so many shown characters. */
function place(text: string, count: number): number {
  let at = text.startsWith(BOM) ? 1 : 0;
  while (count--) at += text.startsWith("\r\n", at) ? 2 : 1;
  return at;
}

/** Replaces a range of the shown characters. The inserted text keeps its own line endings. */
export function replaced(text: string, start: number, end: number, inserted: string): string {
  const isWhole = start === 0 && end === shown(text).length;
  const middle = inserted.replace(/\r(?!\n)/g, "\n");
  return isWhole ? middle : text.slice(0, place(text, start)) + middle + text.slice(place(text, end));
}

export function lineEndings(text: string): "LF" | "CRLF" | "mixed" {
  if (!text.includes("\r\n")) return "LF";
  return /(^|[^\r])\n/.test(text) ? "mixed" : "CRLF";
}

/** The text after an edit, of which the textarea says what it shows now. */
export function edited(text: string, typed: string): string {
  const before = shown(text);
  const most = Math.min(before.length, typed.length);
  let start = 0;
  while (start < most && before[start] === typed[start]) start++;
  let end = 0;
  while (end < most - start && before[before.length - 1 - end] === typed[typed.length - 1 - end]) end++;
  const lineEnd = /\r?\n/.exec(text)?.[0] ?? "\n";
  const middle = typed.slice(start, typed.length - end).replaceAll("\n", lineEnd);
  return text.slice(0, place(text, start)) + middle + text.slice(place(text, before.length - end));
}
