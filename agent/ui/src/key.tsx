// One key: its value in an editor, who has its lock, and what to do if somebody else was faster.
import { signal, useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { Refused, ask, stale } from "./api";
import { Copy, Empty, Problem, confirm, say } from "./parts";
import { quote } from "./text";
import { guard } from "./unsaved";
import { edited, shown, textOf } from "./value";

interface Entry {
  Value: string | null;
  ModifyIndex: number;
  Session?: string;
}

interface Open {
  /** What the editor began with; 0: the key is new. */
  index: number;
  /** `null`: the value is no text. */
  text: string | null;
  bytes: number;
  /** As the agent wrote it: the largest are no numbers here. */
  flags: string;
  /** Who has the lock: the node, and the session's name. */
  lock?: string;
}

interface Draft {
  open: Open;
  text: string;
}

/** What was typed and not saved, by key. */
export const drafts = signal<ReadonlyMap<string, Draft>>(new Map());
guard(() => drafts.value.size > 0);

/** Without a draft it is forgotten. */
function keep(name: string, draft?: Draft) {
  const next = new Map(drafts.value);
  if (draft) next.set(name, draft);
  else next.delete(name);
  drafts.value = next;
}

/** The key that somebody wanted to create, and that was there. */
const existing = signal("");

/** Opens a new key, or the one that has this name. */
export async function create(name: string) {
  const open = await read(name);
  if (open.index) existing.value = name;
  else if (!drafts.value.has(name)) keep(name, { open, text: "" });
  location.hash = `#/keys/${encodeURIComponent(name)}`;
}

// As one part: a browser would take `..` in a key for a way to another one.
const path = (name: string) => `kv/${encodeURIComponent(name)}`;

async function holder(session: string): Promise<string> {
  const [found]: { Node: string; Name: string }[] = await (await ask(`session/info/${session}`)).json();
  return found ? [found.Node, found.Name && `(${found.Name})`].filter(Boolean).join(" ") : "a session that has just ended";
}

async function read(name: string): Promise<Open> {
  try {
    const answer = await (await ask(path(name))).text();
    const [entry]: Entry[] = JSON.parse(answer);
    const lock = entry?.Session ? await holder(entry.Session) : undefined;
    const value = entry?.Value ?? null;
    const flags = /"Flags":\s*(\d+)/.exec(answer)?.[1] ?? "0";
    return { index: entry?.ModifyIndex ?? 0, text: textOf(value), bytes: atob(value ?? "").length, flags, lock };
  } catch (error) {
    if (error instanceof Refused && error.status === 404) return { index: 0, text: "", bytes: 0, flags: "0" };
    throw error;
  }
}

/** One key's value, what was typed over it, and how to save or drop that. */
function useKey(name: string, saved: () => void) {
  const open = useSignal<Open | null>(drafts.value.get(name)?.open ?? null);
  /** Somebody else's version, if it came first. */
  const clash = useSignal<Open | null>(null);
  const refused = useSignal("");
  useEffect(() => {
    if (!open.value) read(name).then((found) => (open.value = found), (error: Error) => (refused.value = error.message));
    return () => void (existing.value === name && (existing.value = ""));
  }, []);
  const text = drafts.value.get(name)?.text ?? open.value?.text ?? "";

  const type = (typed: string) => {
    if (!open.value) return;
    const next = edited(text, typed);
    keep(name, next === open.value.text && open.value.index ? undefined : { open: open.value, text: next });
  };
  const saving = useRef(false);
  const save = async ({ index, flags }: Open) => {
    // A second click would clash with the first.
    if (saving.current) return;
    [saving.current, refused.value] = [true, ""];
    try {
      const done = await (await ask(`${path(name)}?cas=${index}&flags=${flags}`, { method: "PUT", body: text })).text();
      const current = await read(name);
      // Nothing typed is lost.
      if (done.trim() !== "true") return void (clash.value = current);
      const draft = drafts.value.get(name);
      [open.value, clash.value] = [current, null];
      // Nor what was typed while it was saved.
      keep(name, draft && draft.text !== text ? { open: current, text: draft.text } : undefined);
      say("Saved");
      saved();
    } catch (error) {
      refused.value = `Not saved: ${(error as Error).message}`;
    } finally {
      saving.current = false;
    }
  };
  const drop = (found: Open) => {
    keep(name);
    [open.value, clash.value] = [found, null];
  };
  return { open: open.value, clash: clash.value, refused: refused.value, text, type, save, drop };
}

function remove(name: string, index: number, removed: () => void) {
  const act = async () => {
    const answer = await ask(`${path(name)}?cas=${index}`, { method: "DELETE" });
    if ((await answer.text()).trim() !== "true") throw new Error("The key was not deleted because it changed after you opened it. Reload the page to see the new value.");
    keep(name);
    removed();
    say(`Deleted ${name}`);
    location.hash = "#/keys";
  };
  const costs = ["Applications that read this key will no longer find it."];
  if (drafts.value.has(name)) costs.push("Your unsaved changes will also be lost.");
  confirm({ title: `Delete ${name}?`, costs, button: "Delete the key", risk: true, act });
}

/** What is typed can be dropped, but not by mistake. */
function discard(name: string, open: Open, drop: (found: Open) => void) {
  const act = async () => {
    drop(open);
    if (!open.index) location.hash = "#/keys";
  };
  confirm({ title: `Discard your changes to ${name}?`, costs: ["Your unsaved changes will be lost."], button: "Discard changes", risk: true, act });
}

export function KeyPage({ name, saved, removed }: { name: string; saved: () => void; removed: () => void }) {
  const { open, clash, refused, text, type, save, drop } = useKey(name, saved);
  if (!open) return refused ? <Empty title={`Cannot read ${name}`}>{refused}</Empty> : <p class="dim">Loading {name}…</p>;
  const typed = drafts.value.has(name);
  return (
    <section class="stack">
      <header>
        <h1>{name}</h1>
        {existing.value === name && <p role="status">This key already exists. Its current value is shown below.</p>}
        <p class="dim">{open.index ? `Last modified at index ${open.index}.` : "This key does not exist yet."} <Copy dim text={`swarmer kv get ${quote(name)}`} /></p>
        {open.lock && <p>Locked by {open.lock}.</p>}
      </header>
      {clash && (
        <section role="alert">
          <h2>Not saved: this key was changed while you were editing it</h2>
          <p class="dim">The current value follows. Your unsaved version is in the editor below it.</p>
          <pre class="log">{clash.index ? (clash.text ?? `${clash.bytes} bytes of binary data`) : "(the key was deleted)"}</pre>
        </section>
      )}
      {open.text === null ? (
        <p>{open.bytes} bytes of binary data, which cannot be edited here. To replace the value, run <Copy text={`swarmer kv put ${quote(name)} @FILE`} /></p>
      ) : (
        <textarea aria-label="Value" rows={16} spellcheck={false} class="mono" value={shown(text)} onInput={(event) => type(event.currentTarget.value)} />
      )}
      <Problem>{refused}</Problem>
      <div class="acts">
        {open.text !== null && (
          <button class="btn main" disabled={!!stale.value || (!typed && !clash && open.index > 0)} title={stale.value} onClick={() => void save(clash ?? open)}>
            {clash ? "Save my version" : "Save"}
          </button>
        )}
        {clash && <button onClick={() => drop(clash)}>Discard my version</button>}
        {typed && !clash && <button onClick={() => discard(name, open, drop)}>Discard…</button>}
        {open.index > 0 && <button disabled={!!stale.value} title={stale.value} onClick={() => remove(name, open.index, removed)}>Delete…</button>}
      </div>
    </section>
  );
}
