// The last lines of a service or an agent, the oldest first.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { useAnswer } from "./api";
import { Text } from "./parts";

interface Line {
  /** In UTC, as in `2026-12-21T03:00:00Z`. */
  time: string;
  node?: string;
  level?: string;
  text: string;
}

/** Only trouble has a colour. */
const COLOURS: Record<string, string> = { ERROR: "bad", WARN: "warn" };

/** Without the date, if that is today. */
function when(time: string): string {
  const [day, clock] = [time.slice(0, 10), time.slice(11, 19)];
  return day === new Date().toISOString().slice(0, 10) ? clock : `${day} ${clock}`;
}

export function Log({ title, path }: { title: string; path: string }): JSX.Element {
  const { answer, refused } = useAnswer<{ lines: Line[]; unread?: string[] }>(path);
  const wanted = useSignal("");
  const log = answer.value;
  const fits = ({ node = "", level = "", text }: Line) => `${node} ${level} ${text}`.toLowerCase().includes(wanted.value.toLowerCase());
  const found = log?.lines.filter(fits) ?? [];
  // The view follows new lines, unless the reader has scrolled up.
  const box = useRef<HTMLPreElement>(null);
  const follows = useRef(true);
  useLayoutEffect(() => {
    if (!box.current) follows.current = true;
    else if (follows.current) box.current.scrollTop = box.current.scrollHeight;
  });
  return (
    <section>
      <div class="head"><h2>{title}</h2>{!!log?.lines.length && <input type="search" class="narrow" aria-label="Search the log" placeholder={`Search the last ${log.lines.length} lines`} onInput={(event) => (wanted.value = event.currentTarget.value)} />}</div>
      {refused.value && <p class="dim"><Text>{`Cannot read the log: ${refused.value}`}</Text></p>}
      {log?.unread?.map((why) => <p class="dim" key={why}>{why}</p>)}
      {log && !found.length && <p class="dim">{log.lines.length ? "No lines match your search." : "The log is empty."}</p>}
      {found.length > 0 && (
        <pre class="log lines" ref={box} onScroll={({ currentTarget: { scrollHeight, scrollTop, clientHeight } }) => (follows.current = scrollHeight - scrollTop - clientHeight < 8)}>
          {found.map(({ time, node, level = "", text }, index) => (
            <div key={index} class={COLOURS[level]}><span class="dim">{when(time)}{node && ` ${node}`}</span> {text}</div>
          ))}
        </pre>
      )}
    </section>
  );
}
