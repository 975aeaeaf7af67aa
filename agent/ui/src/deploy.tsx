// A Compose file: what it would change, whether that can work, and how it goes.
import { type Signal, useSignal } from "@preact/signals";
import { useEffect, useLayoutEffect } from "preact/hooks";
import { Refused, ask, operator, stale, status, useAnswer } from "./api";
import { type Given, add, baseName, begin, given, isDeployed, stackAfter, stackOf } from "./compose";
import { type DeployEntry, PollFailure, ResultDetails, labelOf } from "./deploy-result";
import { PLAN_CHANGED, Risks } from "./dialog";
import { ChooseFiles, Copy, ForOperators, Mark, Option, Problem, Text } from "./parts";
import { Changes, type Plan, PlannedChanges, type Service, checksOf, confirming, risksOf } from "./plan";
import { Urls } from "./service-cells";
import { quote } from "./text";

interface Wrong {
  line: number | null;
  key: string;
  problem: string;
  /** It has no value. */
  variable: string | null;
  /** It was not given. */
  file: string | null;
}

const count = (number: number, one: string, more: string) => `${number} ${number === 1 ? one : more}`;

function put({ name, text, stack, variables, files, prune, timeout }: Given, missing: string[], query: string) {
  // The file says `./conf/app.conf`, and the browser only knows `app.conf`.
  const named = Object.fromEntries(missing.map((path) => [path, files[baseName(path)]]).filter(([, content]) => content !== undefined));
  const body = JSON.stringify({ compose: text, name, variables, files: named });
  const options = `${prune ? "&prune" : ""}${timeout && `&timeout=${encodeURIComponent(timeout)}`}`;
  return ask(`swarmer/stacks/${encodeURIComponent(stack)}?${query}${options}`, { method: "PUT", body });
}

function title({ services }: Plan): [string, string] {
  const of = (act: Service["act"]) => services.filter((service) => service.act === act).length;
  const [changed, made, removed, kept] = [of("update"), of("create"), of("remove"), of("keep")];
  const parts = [changed && `${count(changed, "service", "services")} to update`, made && `${count(made, "service", "services")} to create`, removed && `${count(removed, "service", "services")} to remove`];
  const said = parts.filter(Boolean).join(", ");
  return [said || "No changes", kept ? `${count(kept, "service is", "services are")} unchanged.` : ""];
}

/** The command has no values of variables, because any of them may be a secret. */
function command({ name, text, stack, prune, timeout }: Given, rollBack: boolean): string {
  const named = stackOf({ name, text }) === stack ? "" : `--name ${quote(stack)} `;
  const flags = [named, prune && "--prune ", timeout && `--timeout ${quote(timeout)} `, rollBack && "--rollback-on-failure "];
  return `swarmer deploy ${flags.filter(Boolean).join("")}${quote(name.replace(/^-/, "./-"))}`;
}

/** The lines that are new, or say something new. */
function changed(text: string, plan: Plan | null): Set<number> {
  const lines = text.split("\n");
  const found = new Set<number>();
  const indent = (line: string) => line.search(/\S/);
  for (const service of plan?.services ?? []) {
    for (const change of service.changes) if (change.line && service.act === "update") found.add(change.line);
    if (service.act !== "create" || !service.line) continue;
    const depth = indent(lines[service.line - 1] ?? "");
    let end = service.line;
    while (end < lines.length && (indent(lines[end] ?? "") > depth || !lines[end]?.trim())) end++;
    while (!lines[end - 1]?.trim()) end--;
    for (let line = service.line; line <= end; line++) found.add(line);
  }
  return found;
}

function Missing({ wrong }: { wrong: Wrong[] }) {
  const set = (name: string, value: string) => (given.value = { ...given.value, variables: { ...given.value.variables, [name]: value } });
  const variables = [...new Set([...wrong.flatMap(({ variable }) => variable ?? []), ...Object.keys(given.value.variables)])].sort();
  const others = wrong.filter(({ variable }) => !variable);
  return (
    <section>
      {variables.length > 0 && <div class="head"><h2>Variables used by the file</h2></div>}
      {variables.map((name) => (
        <label class="field" key={name}><span>{name}</span><input value={given.value.variables[name] ?? ""} onInput={(event) => set(name, event.currentTarget.value)} /></label>
      ))}
      {variables.length > 0 && <p class="dim small">The command to copy does not contain these values. Export the variables in your shell before you run it.</p>}
      {others.length > 0 && <div class="head"><h2>Errors in the file</h2></div>}
      <ul class="pre" role="alert">
        {others.map(({ line, key, problem, file }) => (
          <li key={key + problem}><Mark state="bad" /><span>{line && `Line ${line}: `}<Text>{file ? `the referenced file ${file} is missing. Drop it on this page.` : [key, problem].filter(Boolean).join(": ")}</Text></span></li>
        ))}
      </ul>
    </section>
  );
}

/** What the agent says about the file. What it said before stays until then, but is not `current`. */
function usePlan(options: string) {
  const [plan, wrong, refused] = [useSignal<Plan | null>(null), useSignal<Wrong[]>([]), useSignal("")];
  const missing = useSignal<string[]>([]);
  const about = useSignal<Given | null>(null);

  async function look(asked: Given, outdated: AbortSignal) {
    let files: string[] = [];
    try {
      let answer: Plan & { errors?: Wrong[] } = await (await put(asked, files, `dry_run${options}`)).json();
      // The agent says which files it needs.
      const named = (answer.errors ?? []).flatMap(({ file }) => file ?? []);
      if (named.some((path) => baseName(path) in asked.files)) {
        files = named;
        answer = await (await put(asked, files, `dry_run${options}`)).json();
      }
      if (outdated.aborted) return;
      [missing.value, wrong.value, refused.value, about.value] = [files, answer.errors ?? [], "", asked];
      plan.value = answer.errors ? null : answer;
    } catch (error) {
      if (!outdated.aborted) [plan.value, refused.value] = [null, (error as Error).message];
    }
  }

  useEffect(() => {
    const { text, stack } = given.value;
    if (!operator || !text.trim() || !stack.trim()) return void ([plan.value, wrong.value, refused.value] = [null, [], ""]);
    const outdated = new AbortController();
    const timer = setTimeout(() => void look(given.value, outdated.signal), 400);
    return () => {
      clearTimeout(timer);
      outdated.abort();
    };
  }, [given.value, options]);
  return { plan: plan.value, wrong: wrong.value, refused, missing: missing.value, current: about.value === given.value };
}

/** Anywhere on the page. */
function useDrop() {
  useEffect(() => {
    const over = (event: DragEvent) => event.preventDefault();
    const drop = (event: DragEvent) => {
      event.preventDefault();
      void add([...(event.dataTransfer?.files ?? [])]);
    };
    addEventListener("dragover", over);
    addEventListener("drop", drop);
    return () => {
      removeEventListener("dragover", over);
      removeEventListener("drop", drop);
    };
  }, []);
}

export function Deploy() {
  const [showValues, rollBack, starting] = [useSignal(false), useSignal(false), useSignal(false)];
  const options = `${showValues.value ? "&show_values" : ""}${rollBack.value ? "&rollback_on_failure" : ""}`;
  const { plan, wrong, refused, missing, current } = usePlan(options);
  /** The server's answer to the request that started the deploy. */
  const begun = useSignal<Plan | null>(null);
  useEffect(() => void (begun.value = null), [given.value]);
  const risks = plan ? risksOf(plan) : [];
  const accepted = useSignal(false);
  useLayoutEffect(() => void (accepted.value = false), [given.value, JSON.stringify(risks)]);
  /** The file whose plan was made again, because the server has refused the earlier plan. */
  const replanned = useSignal<Given | null>(null);
  useEffect(begin, []);
  useDrop();
  if (!operator) return <ForOperators what="Deploy" />;
  const { stack, name } = given.value;
  const cluster = `${status.value?.stack}:${status.value?.dc}`;

  async function deploy(asked: Given, shown: Plan) {
    [refused.value, starting.value] = ["", true];
    try {
      const started: Plan = await (await put(asked, missing, confirming(`detach${options}`, shown, risksOf(shown)))).json();
      isDeployed(asked);
      begun.value = started;
    } catch (error) {
      // Without a response, the server may have accepted the deploy.
      const hint = error instanceof Refused ? "" : ` The deploy may have started: check the history of ${asked.stack} before you try again.`;
      const isOutdated = error instanceof Refused && (error.code === "plan_changed" || error.risks.length > 0);
      if (isOutdated) replanned.value = given.value = { ...given.value };
      else refused.value = (error as Error).message + hint;
    }
    starting.value = false;
  }

  if (begun.value) return <Running plan={begun.value} stack={stack} again={() => (given.value = { ...given.value })} />;
  const why = stale.value || (starting.value ? "The deploy is starting" : current ? "" : "The file is being checked") || (risks.length && !accepted.value ? "Accept the risks first" : "");
  return (
    <>
      <header>
        <div>
          <h1>{plan ? title(plan)[0] : wrong.length ? `${name} cannot be deployed yet` : `Deploy a Compose file to ${cluster}`}</h1>
          <p class="dim">{plan ? title(plan)[1] : "You can review the changes before anything is deployed."}</p>
        </div>
        {plan && (
          <div class="acts">
            <Copy dim text={command(given.value, rollBack.value)} />
            <Option label="Roll back if the deploy fails" checked={rollBack} />
            <button class="btn main" disabled={!!why || plan.problems.some(({ fails }) => fails)} title={why} onClick={() => void deploy(given.value, plan)}>Deploy to {cluster}</button>
          </div>
        )}
      </header>
      <Problem>{refused.value || (replanned.value === given.value ? PLAN_CHANGED : "")}</Problem>
      {risks.length > 0 && <section><div class="head"><h2>Risks</h2></div><Risks all={risks} accepted={accepted} /></section>}
      <div class="halves">
        <File plan={plan} />
        <div class="stack">
          {plan && <What plan={plan} stack={stack} showValues={showValues} />}
          <Missing wrong={wrong} />
        </div>
      </div>
    </>
  );
}

function File({ plan }: { plan: Plan | null }) {
  const edits = useSignal(false);
  const { text, name, stack, prune, timeout } = given.value;
  const marked = changed(text, plan);
  const set = (more: Partial<Given>) => (given.value = { ...given.value, ...more });
  const type = (typed: string) => {
    // Or the changes would take the field's place while somebody types.
    edits.value = true;
    set({ text: typed, stack: stackAfter(given.value, { name, text: typed }) });
  };
  return (
    <section>
      <div class="head">
        <h2>{text ? name : "Drop or paste a Compose file here"}</h2>
        <span class="acts">
          {plan && <button class="btn bare" onClick={() => (edits.value = !edits.value)}>{edits.value ? "Show changes" : "Edit"}</button>}
          <ChooseFiles multiple take={add} label={text ? "Add files" : "Choose files"} />
        </span>
      </div>
      {/* The server's advice names the flags of `swarmer deploy`, so each control shows its flag. */}
      <div class="options">
        <label><span>Stack <code>--name</code></span><input aria-label="Stack" value={stack} placeholder="shop" onInput={(event) => set({ stack: event.currentTarget.value.trim() })} /></label>
        <label><span>Timeout <code>--timeout</code></span><input value={timeout} placeholder="10m" onInput={(event) => set({ timeout: event.currentTarget.value.trim() })} /></label>
        <label class="option"><input type="checkbox" checked={prune} onChange={(event) => set({ prune: event.currentTarget.checked })} /><span>Remove the services that are not in the file <code>--prune</code></span></label>
      </div>
      {text.trim() && !stack && <p class="warn" role="status">Enter a name for the stack to see the plan, or add a top-level name to the file.</p>}
      {plan && !edits.value ? (
        <ol class="code" tabIndex={0} aria-label="Compose file; changed lines are marked">
          {text.split("\n").map((line, at) => <li key={at} class={marked.has(at + 1) ? "new" : ""}>{line || " "}</li>)}
        </ol>
      ) : (
        <textarea aria-label="Compose file" rows={24} spellcheck={false} class="mono" value={text} placeholder={"services:\n  web:\n    image: nginx:1.29"} onInput={(event) => type(event.currentTarget.value)} />
      )}
    </section>
  );
}

function What({ plan, stack, showValues }: { plan: Plan; stack: string; showValues: Signal<boolean> }) {
  const checks = checksOf(plan);
  return (
    <>
      {plan.services.some(({ act }) => act !== "keep") && (
        <section>
          <div class="head"><h2>Planned changes</h2><Option label="Show values" checked={showValues} /></div>
          <PlannedChanges plan={plan} stack={stack} />
        </section>
      )}
      <section>
        <div class="head"><h2>Pre-deploy checks</h2></div>
        <ul class="pre">
          {checks}
          {!checks.length && <li><Mark state="ok" /><span>The required images, ports, networks and memory are available.</span></li>}
        </ul>
      </section>
    </>
  );
}

/** Watches a deploy that the server runs, and shows the server's result. */
function Running({ plan, stack, again }: { plan: Plan; stack: string; again: () => void }) {
  const { number } = plan;
  const { answer, refused } = useAnswer<DeployEntry[]>(number ? `swarmer/stacks/${encodeURIComponent(stack)}` : "");
  const history = answer.value ?? [];
  const deploy = history.find((entry) => entry.number === number);
  const pending = !deploy || labelOf(deploy).mark === "busy";
  const changed = plan.services.filter(({ act }) => act === "create" || act === "update");
  return (
    <>
      <header>
        <div>
          <h1 aria-live="polite">{number ? `${stack}: deploy ${number} ${deploy ? labelOf(deploy).text : "has started"}` : `${stack} is up to date`}</h1>
          {!number && <p class="dim">Nothing had to be deployed. The <a href="#/">overview</a> shows the state of the stack's services.</p>}
          {!!number && pending && <p class="dim">You can close this page. The deploy continues in the cluster.</p>}
          {deploy?.result === "succeeded" && plan.addresses && <p><Urls urls={plan.addresses} /></p>}
          <PollFailure error={refused.value} />
        </div>
        <div class="acts">
          <a class="btn" href={`#/stacks/${encodeURIComponent(stack)}`}>History and rollback</a>
          <button onClick={again}>Change the file</button>
        </div>
      </header>
      {deploy && <ResultDetails deploy={deploy} history={history} />}
      <ul class="diff">{changed.map((service) => <Changes key={service.name} service={service} stack={stack} linked />)}</ul>
    </>
  );
}
