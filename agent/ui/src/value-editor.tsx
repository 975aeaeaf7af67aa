// The editor of a key's value. It shows the line endings and the byte order mark, which a textarea hides.
import type { JSX, TargetedInputEvent } from "preact";
import { useRef } from "preact/hooks";
import { BOM, edited, lineEndings, replaced, shown } from "./value";

export function ValueEditor({ text, change }: { text: string; change: (text: string) => void }): JSX.Element {
  /** Only the clipboard has the line endings of pasted text. */
  const clipboard = useRef("");
  /** The text that the present edit should result in, if the edit pastes or replaces everything. */
  const expected = useRef<string | null>(null);
  const prepare = ({ currentTarget: { selectionStart, selectionEnd, value }, inputType, data }: TargetedInputEvent<HTMLTextAreaElement>): void => {
    const isPaste = inputType === "insertFromPaste";
    const isWhole = selectionEnd - selectionStart === value.length;
    expected.current = isPaste || isWhole ? replaced(text, selectionStart, selectionEnd, isPaste ? clipboard.current : (data ?? "")) : null;
  };
  const apply = (typed: string): void => change(expected.current !== null && shown(expected.current) === typed ? expected.current : edited(text, typed));
  const endings = lineEndings(text);
  return (
    <div class="result">
      <textarea aria-label="Value" rows={16} spellcheck={false} class="mono" value={shown(text)} onPaste={(event) => (clipboard.current = event.clipboardData?.getData("text/plain") ?? "")} onBeforeInput={prepare} onInput={(event) => apply(event.currentTarget.value)} />
      {text.includes("\n") && (
        <label class="option">
          Line endings
          <select value={endings} onChange={(event) => change(text.replace(/\r?\n/g, event.currentTarget.value === "CRLF" ? "\r\n" : "\n"))}>
            {["LF", "CRLF", ...(endings === "mixed" ? [endings] : [])].map((name) => <option key={name} value={name}>{name}</option>)}
          </select>
        </label>
      )}
      {text.startsWith(BOM) && <p class="dim">The text begins with a byte order mark.</p>}
    </div>
  );
}
