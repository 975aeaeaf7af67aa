// One key: its value in an editor, who has its lock, and what to do if somebody else was faster.
import { signal, useSignal } from "@preact/signals";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { Refused, ask, sleep, stale, visible } from "./api";
import { confirm } from "./dialog";
import { ChooseFiles, Copy, Empty, Problem, download, say } from "./parts";
import { quote } from "./text";
import { guard } from "./unsaved";
import { type Edit, editOf, textOf, valueOf } from "./value";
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
  edit: Edit;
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
/** The key whose editor gets the focus as soon as it is shown. */
const created = signal("");

/** Opens a new key, or the one that has this name. */
export async function create(name: string) {
  const open = await read(name);
  if (open.index) existing.value = name;
  else if (!drafts.value.has(name)) keep(name, { open, edit: editOf("") });
  created.value = name;
  location.hash = `#/keys/${encodeURIComponent(name)}`;
}

/** The name is one part of the path, because a browser would take `..` in a key for a way to another one. */
function path(name: string): string {
  if (name === "." || name === "..") throw new Error(`A browser cannot address a key named ${name}. Choose another name.`);
  return `kv/${encodeURIComponent(name)}`;
}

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
  const edit = drafts.value.get(name)?.edit ?? editOf(open?.text ?? "");

  const saving = useSignal(false);
  const type = (next: Edit) => {
    if (!open) return;
    const isUnchanged = valueOf(next, open.text ?? "") === open.text && open.index && !saving.value && !clash.value;
    keep(name, isUnchanged ? undefined : { open, edit: next });
  };
  const save = async (over: Open) => {
    // A second click would clash with the first.
    if (saving.value) return;
    [saving.value, refused.value] = [true, ""];
    const text = valueOf(edit, open?.text ?? "");
    try {
      // Nothing typed is lost.
      if (!(await write(name, over, text))) return void (clash.value = (await refresh()) ?? (await read(name)));
      const current = await refresh();
      const draft = drafts.value.get(name);
      const newer = draft && valueOf(draft.edit, open?.text ?? "") !== text ? draft.edit : null;
      [stored.value, clash.value] = [current, null];
      // What was typed meanwhile builds on the new version only if that is the one that was just saved.
      const base = current?.index && current.text === text ? current : { ...over, text };
      keep(name, newer ? { open: base, edit: newer } : undefined);
      if (current && current !== base) say("Saved, but the key has changed again since");
      else say(newer ? "Saved, except for what you have typed since" : "Saved");
      saved();
    } catch (error) {
      refused.value = `${error instanceof Refused ? "Not saved" : "The value may not have been saved"}: ${(error as Error).message}`;
    } finally {
      saving.value = false;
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
  return { open, stored: stored.value, unread, clash: clash.value, refused: refused.value, saving: saving.value, edit, type, save, drop, uploaded };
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

/** Somebody else's version. Replacing it has its own control and a question, so that no second press of Save does it. */
function Conflict({ name, other, replace, discard }: { name: string; other: Open; replace: () => Promise<void>; discard: () => void }) {
  const section = useRef<HTMLElement>(null);
  useEffect(() => {
    section.current?.focus({ preventScroll: true });
    section.current?.scrollIntoView();
  }, [other]);
  const value = <pre class="log lines" tabIndex={0}>{other.index ? (other.text ?? `${other.bytes.length} bytes of binary data`) : "(the key was deleted)"}</pre>;
  const ask = () => confirm({ title: `Replace the other version of ${name}?`, costs: ["This version will be lost:"], details: value, button: "Replace it", risk: true, act: replace });
  return (
    <section role="alert" id="conflict" class="result" tabIndex={-1} ref={section}>
      <h2>Not saved: this key was changed while you were editing it</h2>
      <p class="dim">The other version follows. Your unsaved version is in the editor below it.</p>
      {value}
      <div class="tools">
        <button disabled={!!stale.value} title={stale.value} onClick={ask}>Replace it with my version…</button>
        <button onClick={discard}>Discard my version…</button>
      </div>
    </section>
  );
}

export function KeyPage({ name, saved, removed }: { name: string; saved: () => void; removed: () => void }) {
  const { open, stored, unread, clash, refused, saving, edit, type, save, drop, uploaded } = useKey(name, saved);
  useLayoutEffect(() => {
    if (!open || created.value !== name) return;
    document.getElementById("value")?.focus();
    created.value = "";
  }, [!open, created.value]);
  if (!open) return unread ? <Empty title={`Cannot read ${name}`}>{unread}</Empty> : <p class="dim">Loading {name}…</p>;
  const shown = clash ?? open;
  const isOutdated = stored && stored.index !== shown.index;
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
      {clash && <Conflict name={name} other={clash} replace={() => save(clash)} discard={() => discard(name, clash, drop)} />}
      {open.text === null ? (
        <p>{open.bytes.length} bytes of binary data, which cannot be edited here. You can download the value, or upload another one.</p>
      ) : (
        <ValueEditor edit={edit} original={open.text} change={type} />
      )}
      <Problem>{refused}</Problem>
      <div class="tools">
        {open.text !== null && (
          <button class="btn main" disabled={!!stale.value || saving || !!clash || (!typed && open.index > 0)} title={stale.value} onClick={() => void save(open)}>Save</button>
        )}
        {typed && !clash && <button onClick={() => discard(name, open, drop)}>Discard…</button>}
        {open.index > 0 && !typed && <button onClick={() => download(name.split("/").findLast(Boolean) ?? "value", [open.bytes])}>Download</button>}
        {!stale.value && <ChooseFiles label="Upload…" take={([file]) => file && upload(name, shown, file, uploaded)} />}
        {shown.index > 0 && <button disabled={!!stale.value} title={stale.value} onClick={() => remove(name, shown.index, removed)}>Delete…</button>}
        {saving && <span class="dim" role="status">Saving…</span>}
      </div>
    </section>
  );
}
