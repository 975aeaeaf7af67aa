// Everything that has a name, from every page and with the keyboard alone.
import { signal, useSignal } from "@preact/signals";
import { useEffect, useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { MARKS, type State, describe, restricted, seesCluster, seesSwarm, status, useAnswer } from "./api";
import { drafts } from "./key";
import { type Image, nameOf } from "./images";
import { open } from "./dialog";
import { Mark } from "./parts";
import { type ServiceRow, useServiceList } from "./service-rows";

interface Hit {
  kind: string;
  name: string;
  /** What it is now. */
  said?: string;
  state?: State;
  /** What else finds it. */
  also?: string;
  to: string;
}

/** So many are shown; more letters find the others. */
const MOST = 50;

export const searching = signal(false);

const link = (page: string, name: string) => `#/${page}/${encodeURIComponent(name)}`;

/** Those that begin with it come before those that have it somewhere. */
function find(all: Hit[], wanted: string): Hit[] {
  const word = wanted.trim().toLowerCase();
  const place = ({ name, also = "" }: Hit) => {
    const at = name.toLowerCase().indexOf(word);
    return at < 0 ? (also.toLowerCase().includes(word) ? 3 : -1) : at === 0 ? Number(name.length > word.length) : 2;
  };
  const found = all.map((hit) => ({ hit, at: place(hit) })).filter(({ at }) => at >= 0);
  return (word ? found.sort((one, other) => one.at - other.at) : found).map(({ hit }) => hit);
}

function hitsOf(pages: Hit[], rows: ServiceRow[], stacks: string[], keys: string[], images: Image[]): Hit[] {
  const { members = [] } = status.value ?? {};
  return [
    ...pages,
    ...members.map((member) => ({ kind: "node", name: member.name, said: member.condition === "healthy" ? member.address : describe(member), state: MARKS[member.condition], also: member.address, to: link("nodes", member.name) })),
    ...rows.map(({ name, catalogNames, health, healthy, wanted }) => (
      { kind: "service", name, said: (healthy < wanted && health !== "unknown") || health === "healthy" ? `${healthy} of ${wanted}` : health, state: MARKS[health], also: catalogNames.join(" "), to: link("services", name) }
    )),
    ...stacks.map((name) => ({ kind: "stack", name, to: link("stacks", name) })),
    ...keys.map((name) => ({ kind: "key", name, to: link("keys", name) })),
    ...images.map((image) => ({ kind: "image", name: nameOf(image), also: image.digest, to: link("images", nameOf(image)) })),
  ];
}

/** All that this page may see, and what it may not. */
function useHits(pages: Hit[]) {
  const keys = useAnswer<string[]>(restricted ? "" : "kv/?keys");
  const stacks = useAnswer<Record<string, unknown>>(seesSwarm ? "swarmer/stacks/" : "");
  const images = useAnswer<Image[]>(seesCluster ? "swarmer/images/" : "");
  const { rows } = useServiceList();
  const known = [status.value, rows, drafts.value, stacks.answer.value, keys.answer.value, images.answer.value];
  // Not again for each letter: there may be thousands.
  const hits = useMemo(() => {
    const names = new Set([...(keys.answer.value ?? []), ...drafts.value.keys()]);
    return hitsOf(pages, rows, Object.keys(stacks.answer.value ?? {}), [...names], images.answer.value ?? []);
  }, known);
  const lists = Object.entries({ ...(!restricted && { keys }), ...(seesSwarm && { stacks }), ...(seesCluster && { images }) });
  const missing = lists.filter(([, { answer, refused }]) => !answer.value && refused.value).map(([name]) => name);
  const waits = lists.some(([, { answer, refused }]) => !answer.value && !refused.value);
  return { hits, waits, missing: seesSwarm ? missing : [...missing, "stacks", "images"] };
}

export function Search({ pages }: { pages: Hit[] }) {
  const [wanted, chosen] = [useSignal(""), useSignal("")];
  const [box, field, list] = [useRef<HTMLDialogElement>(null), useRef<HTMLInputElement>(null), useRef<HTMLUListElement>(null)];
  const { hits, waits, missing } = useHits(pages);
  const found = find(hits, wanted.value);
  const shown = found.slice(0, MOST);
  // What was chosen stays so while more is found.
  const at = Math.max(0, shown.findIndex(({ to }) => to === chosen.value));
  // Before the next key: what is typed after `/` is for the field.
  useLayoutEffect(() => open(box.current), []);
  useEffect(() => list.current?.children[at]?.scrollIntoView({ block: "nearest" }), [at]);

  // At once: the event comes later, and would take the next search with it.
  const close = () => {
    box.current?.close();
    searching.value = false;
  };
  const go = (hit?: Hit) => {
    if (!hit) return;
    close();
    location.hash = hit.to;
  };
  const press = (event: KeyboardEvent) => {
    const types = event.target === field.current;
    const by = { ArrowDown: 1, ArrowUp: -1, ...(!types && { j: 1, k: -1 }) }[event.key];
    if (by) {
      event.preventDefault();
      // In the list, letters move; above it, they are typed.
      (at + by < 0 ? field : list).current?.focus();
      chosen.value = shown[Math.min(Math.max(0, at + by), shown.length - 1)]?.to ?? "";
    } else if (event.key === "Enter") {
      event.preventDefault();
      go(shown[at]);
    } else if (!types && (event.key.length === 1 || event.key === "Backspace") && !event.ctrlKey && !event.metaKey) field.current?.focus();
  };
  const type = (text: string) => ([wanted.value, chosen.value] = [text, ""]);
  return (
    <dialog class="palette" aria-label="Search" ref={box} onClose={() => (searching.value = false)} onKeyDown={press} onClick={(event) => event.target === box.current && close()}>
      <input ref={field} role="combobox" aria-expanded="true" aria-controls="hits" aria-activedescendant={shown.length ? `hit-${at}` : undefined} aria-label="Search everything" placeholder="Search everything" autocomplete="off" spellcheck={false} value={wanted.value} onInput={(event) => type(event.currentTarget.value)} />
      <ul ref={list} id="hits" role="listbox" aria-label="Results" tabIndex={-1} aria-activedescendant={shown.length ? `hit-${at}` : undefined}>
        {shown.map((hit, position) => <Found key={hit.to} id={`hit-${position}`} hit={hit} wanted={wanted.value.trim()} chosen={position === at} close={close} />)}
      </ul>
      {!shown.length && <p class="none dim">{waits ? "Loading…" : `No results for “${wanted.value.trim()}”.`}</p>}
      <p class="small dim">
        {found.length > MOST && `${found.length - MOST} more results are not shown. Keep typing to narrow the list. `}
        {missing.length > 0 && `Not searched: ${missing.join(" and ")}${seesSwarm ? ", which could not be loaded" : ", which require operator access"}. `}
        <span class="only-wide"><kbd>↑</kbd> <kbd>↓</kbd> select (in the list also <kbd>k</kbd> <kbd>j</kbd>), <kbd>Enter</kbd> open, <kbd>Esc</kbd> close</span>
      </p>
    </dialog>
  );
}

function Found({ id, hit, wanted, chosen, close }: { id: string; hit: Hit; wanted: string; chosen: boolean; close: () => void }) {
  const { kind, name, said, state, to } = hit;
  const from = wanted ? name.toLowerCase().indexOf(wanted.toLowerCase()) : -1;
  const end = from + wanted.length;
  return (
    <li id={id} role="option" aria-selected={chosen}>
      <a href={to} tabIndex={-1} onClick={close}>
        <span class="dim">{kind}</span>
        <span>{from < 0 ? name : <>{name.slice(0, from)}<b>{name.slice(from, end)}</b>{name.slice(end)}</>}</span>
        <span class="dim">{state && <Mark state={state} />} {said}</span>
      </a>
    </li>
  );
}
