// All keys by name, and a way to a new one.
import { signal, useSignal } from "@preact/signals";
import { stale, useAnswer } from "./api";
import { KeyPage, create, drafts } from "./key";
import { Copy, Details, Empty, Problem, reveal } from "./parts";
import { guard } from "./unsaved";

/** The name of a new key, while it is typed. */
const begun = signal("");
guard(() => begun.value.trim() !== "");

function NewKey() {
  const refused = useSignal("");
  const go = async (event: Event) => {
    event.preventDefault();
    const name = begun.value.trim();
    if (!name) return;
    try {
      await create(name);
      [begun.value, refused.value] = ["", ""];
    } catch (error) {
      refused.value = (error as Error).message;
    }
  };
  return (
    <form class="begin" onSubmit={(event) => void go(event)}>
      <input aria-label="Name of a new key" placeholder="New key" value={begun.value} onInput={(event) => (begun.value = event.currentTarget.value)} />
      <button disabled={!!stale.value} title={stale.value}>Create</button>
      <Problem>{refused.value}</Problem>
    </form>
  );
}

export function Keys({ at }: { at: string }) {
  const { answer, refused, change } = useAnswer<string[]>("kv/?keys");
  const wanted = useSignal("");
  const known = answer.value ?? [];
  const without = (names: string[] | null) => (names ?? []).filter((name) => name !== at);
  // Keys that are not saved yet are only here.
  const fresh = [...drafts.value.keys()].filter((name) => !known.includes(name));
  const names = fresh.length ? [...known, ...fresh].sort() : known;
  const found = names.filter((name) => name.toLowerCase().includes(wanted.value.trim().toLowerCase()));
  const unlisted = answer.value ? "" : refused.value;
  return (
    <div class="keys">
      <nav aria-label="Keys">
        <input type="search" aria-label="Search all keys" placeholder={`Search ${names.length} keys`} onInput={(event) => (wanted.value = event.currentTarget.value)} />
        <NewKey />
        <ul class="tree">
          {found.slice(0, 500).map((name) => (
            <li key={name}>
              <a href={`#/keys/${encodeURIComponent(name)}`} aria-current={name === at ? "page" : undefined} onClick={name === at ? reveal : undefined}>
                {name}{drafts.value.has(name) && <> <span class="tag">not saved</span></>}
              </a>
            </li>
          ))}
        </ul>
        {names.length > 0 && !found.length && <p class="dim small">No keys match your search.</p>}
        {found.length > 500 && <p class="dim small">{found.length - 500} more keys are not shown. Search to narrow the list.</p>}
      </nav>
      <Details chosen={at}>
        {at ? (
          <KeyPage key={at} name={at} saved={() => change((names) => [...without(names), at].sort())} removed={() => change(without)} />
        ) : (
          <Empty title={unlisted ? "Cannot load the keys" : names.length ? "Choose a key" : "No keys yet"}>{unlisted || <>You can also write a key with <Copy text="swarmer kv put KEY VALUE" /></>}</Empty>
        )}
      </Details>
    </div>
  );
}
