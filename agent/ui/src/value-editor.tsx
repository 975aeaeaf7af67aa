// The editor of a key's value. It shows the line endings and the byte order mark, which a textarea hides.
import type { JSX } from "preact";
import { BOM, type Edit, type LineEndings, editOf } from "./value";

/** `original` is the value with which the edit began. */
export function ValueEditor({ edit, original, change }: { edit: Edit; original: string; change: (edit: Edit) => void }): JSX.Element {
  const choices = new Set(["LF", "CRLF", editOf(original).endings, edit.endings]);
  return (
    <div class="result">
      <textarea id="value" aria-label="Value" rows={16} spellcheck={false} class="mono" value={edit.text} onInput={(event) => change({ ...edit, text: event.currentTarget.value })} />
      {edit.text.includes("\n") && (
        <label class="option">
          Line endings
          <select value={edit.endings} onChange={(event) => change({ ...edit, endings: event.currentTarget.value as LineEndings })}>
            {[...choices].map((name) => <option key={name} value={name}>{name}</option>)}
          </select>
        </label>
      )}
      {original.startsWith(BOM) && <p class="dim">The text begins with a byte order mark.</p>}
    </div>
  );
}
