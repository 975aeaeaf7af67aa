// Converts text for a shell, and from a terminal.

/** Quotes text as one word of a POSIX shell. */
export const quote = (word: string): string => (/^[\w./:@%+=,-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** What a terminal would leave of a program's output: no colour codes, and the last state of a progress bar. */
export function plain(output: string): string {
  const lines = output.split("\n").map((line) => line.split("\r").findLast(Boolean) ?? "");
  return lines.join("\n").replace(/[^\P{Cc}\t\n](\[[\d;:?]*[A-Za-z]|\(B)/gu, "");
}
