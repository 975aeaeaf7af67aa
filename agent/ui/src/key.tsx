// One key: its value in an editor, who has its lock, and what to do if somebody else was faster.
import { signal, useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { Refused, ask, sleep, stale, visible } from "./api";
import { ChooseFiles, Copy, Empty, Problem, confirm, download, say } from "./parts";
import { quote } from "./text";
import { guard } from "./unsaved";
import { textOf } from "./value";
import { ValueEditor } from "./value-editor";

const POLL_INTERVAL = 3000;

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
  bytes: Uint8Array<ArrayBuffer>;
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
    const answer = await (await ask(path(name), { signal: AbortSignal.timeout(30_000) })).text();
    const [entry]: Entry[] = JSON.parse(answer);
    const lock = entry?.Session ? await holder(entry.Session) : undefined;
    const bytes = Uint8Array.from(atob(entry?.Value ?? ""), (byte) => byte.charCodeAt(0));
    const flags = /"Flags":\s*(\d+)/.exec(answer)?.[1] ?? "0";
    return { index: entry?.ModifyIndex ?? 0, text: textOf(bytes), bytes, flags, lock };
  } catch (error) {
    if (error instanceof Refused && error.status === 404) return { index: 0, text: "", bytes: new Uint8Array(), flags: "0" };
    throw error;
  }
}

/** Writes the value, and returns false if the key is no longer at the version `over`. */
async function write(name: string, over: Open, body: string | File): Promise<boolean> {
  const answer = await ask(`${path(name)}?cas=${over.index}&flags=${over.flags}`, { method: "PUT", body });
  return (await answer.text()).trim() === "true";
}

/** Polls a key. `refresh` reads it at once, and returns null if that fails. */
function useStored(name: string) {
  const stored = useSignal<Open | null>(null);
  const unread = useSignal("");
  const reads = useRef(0);
  const refresh = async (): Promise<Open | null> => {
    const number = ++reads.current;
    let problem = "";
    const found = await read(name).catch((error: Error) => ((problem = error.message), null));
    // A slow response must not replace a newer one.
    if (number === reads.current) [stored.value, unread.value] = [found ?? stored.value, problem];
    return found;
  };
  useEffect(() => {
    let isShown = true;
    void (async () => {
      for (; isShown; await sleep(POLL_INTERVAL), await visible()) await refresh();
    })();
    return () => {
      isShown = false;
      if (existing.value === name) existing.value = "";
    };
  }, []);
  return { stored, unread: unread.value, refresh };
}

/** One key's value, what was typed over it, and how to save or drop that. */
function useKey(name: string, saved: () => void) {
  const { stored, unread, refresh } = useStored(name);
  /** Somebody else's version, if it came first. Polls do not change it, so a save replaces only what was shown. */
  const clash = useSignal<Open | null>(null);
  const refused = useSignal("");
  const open = drafts.value.get(name)?.open ?? stored.value;
  const text = drafts.value.get(name)?.text ?? open?.text ?? "";

  const saving = useRef(false);
  const type = (next: string) => {
    if (open) keep(name, next === open.text && open.index && !saving.current && !clash.value ? undefined : { open, text: next });
  };
  const save = async (over: Open) => {
    // A second click would clash with the first.
    if (saving.current) return;
    [saving.current, refused.value] = [true, ""];
    try {
      // Nothing typed is lost.
      if (!(await write(name, over, text))) return void (clash.value = (await refresh()) ?? (await read(name)));
      const current = await refresh();
      const draft = drafts.value.get(name);
      [stored.value, clash.value] = [current, null];
      // What was typed meanwhile builds on the new version only if that is the one that was just saved.
      const base = current?.index && current.text === text ? current : { ...over, text };
      keep(name, draft && draft.text !== text ? { open: base, text: draft.text } : undefined);
      say(current && current !== base ? "Saved, but the key has changed again since" : "Saved");
      saved();
    } catch (error) {
      refused.value = `${error instanceof Refused ? "Not saved" : "The value may not have been saved"}: ${(error as Error).message}`;
    } finally {
      saving.current = false;
    }
  };
  const drop = () => {
    keep(name);
    clash.value = null;
  };
  const uploaded = async () => {
    stored.value = await refresh();
    drop();
    saved();
  };
  return { open, stored: stored.value, unread, clash: clash.value, refused: refused.value, text, type, save, drop, uploaded };
}

function upload(name: string, over: Open, file: File, uploaded: () => Promise<void>) {
  const act = async () => {
    if (!(await write(name, over, file))) throw new Error("The file was not stored, because the key has changed. Review its new value first.");
    await uploaded();
  };
  confirm({ title: `Store ${file.name} in ${name}?`, costs: [`The file's ${file.size} bytes replace the value, and any unsaved changes.`], button: "Store the file", risk: true, act });
}

function remove(name: string, index: number, removed: () => void) {
  const act = async () => {
    const answer = await ask(`${path(name)}?cas=${index}`, { method: "DELETE" });
    if ((await answer.text()).trim() !== "true") throw new Error("The key was not deleted because it has changed. Review its new value first.");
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
function discard(name: string, open: Open, drop: () => void) {
  const act = async () => {
    drop();
    if (!open.index) location.hash = "#/keys";
  };
  confirm({ title: `Discard your changes to ${name}?`, costs: ["Your unsaved changes will be lost."], button: "Discard changes", risk: true, act });
}

export function KeyPage({ name, saved, removed }: { name: string; saved: () => void; removed: () => void }) {
  const { open, stored, unread, clash, refused, text, type, save, drop, uploaded } = useKey(name, saved);
  if (!open) return unread ? <Empty title={`Cannot read ${name}`}>{unread}</Empty> : <p class="dim">Loading {name}…</p>;
  const isOutdated = stored && stored.index !== (clash ?? open).index;
  const typed = drafts.value.has(name);
  return (
    <section class="stack">
      <header>
        <h1>{name}</h1>
        {existing.value === name && open.index > 0 && <p role="status">This key already exists.</p>}
        <p class="dim">{open.index ? `Last modified at index ${open.index}.` : isOutdated ? "" : "This key does not exist yet."} <Copy dim text={`swarmer kv get ${quote(name)}`} /></p>
        {stored?.lock && <p>Locked by {stored.lock}.</p>}
        {isOutdated && <p class="warn" role="status">This key was {stored.index ? "changed" : "deleted"} after the version below. If you save, you see that change before you replace it.</p>}
        {unread && <p class="warn" role="status">The value below may be out of date. {unread}</p>}
      </header>
      {clash && (
        <section role="alert">
          <h2>Not saved: this key was changed while you were editing it</h2>
          <p class="dim">The other version follows. Your unsaved version is in the editor below it.</p>
          <pre class="log">{clash.index ? (clash.text ?? `${clash.bytes.length} bytes of binary data`) : "(the key was deleted)"}</pre>
        </section>
      )}
      {open.text === null ? (
        <p>{open.bytes.length} bytes of binary data, which cannot be edited here. You can download the value, or upload another one.</p>
      ) : (
        <ValueEditor text={text} change={type} />
      )}
      <Problem>{refused}</Problem>
      <div class="tools">
        {open.text !== null && (
          <button class="btn main" disabled={!!stale.value || (!typed && !clash && open.index > 0)} title={stale.value} onClick={() => void save(clash ?? open)}>
            {clash ? "Save my version" : "Save"}
          </button>
        )}
        {clash && <button onClick={() => drop()}>Discard my version</button>}
        {typed && !clash && <button onClick={() => discard(name, open, drop)}>Discard…</button>}
        {open.index > 0 && !typed && <button onClick={() => download(name.split("/").findLast(Boolean) ?? "value", [open.bytes])}>Download</button>}
        {!stale.value && <ChooseFiles label="Upload…" take={([file]) => file && upload(name, clash ?? open, file, uploaded)} />}
        {open.index > 0 && <button disabled={!!stale.value} title={stale.value} onClick={() => remove(name, open.index, removed)}>Delete…</button>}
      </div>
    </section>
  );
}
