import { signal, useSignal, useSignalEffect } from "@preact/signals";
import { ask, operator, stale, status } from "./api";
import { type Image, nameOf } from "./images";
import { Copy, ForOperators, Problem } from "./parts";
import { quote } from "./text";
import { guard } from "./unsaved";

/** What Docker would call it: `shop/web:1.2` is `web`. */
const nameFrom = (image: string) => image.replace(/@.*/, "").split("/").pop()?.replace(/:.*/, "") ?? "";

const EMPTY = ["", "", "1", ""] as const;
const [image, name, count, port] = [signal(""), signal(""), signal("1"), signal("")];
const fields = [image, name, count, port];
guard(() => fields.some(({ value }, at) => value !== EMPTY[at]));

/** A new service of the Swarm, in one form. */
export function RunService() {
  const refused = useSignal("");
  const images = useSignal<string[]>([]);
  const cluster = `${status.value?.stack}:${status.value?.dc}`;
  const registry = `registry.service.${status.value?.dc}.${status.value?.stack}:5000`;
  useSignalEffect(() => {
    if (!operator) return;
    const list = (all: Image[]) => (images.value = all.map(nameOf));
    void ask("swarmer/images/").then((answer) => answer.json()).then(list).catch(() => {});
  });
  if (!operator) return <ForOperators what="Run a service" />;
  const called = name.value.trim() || nameFrom(image.value.trim());
  // A number field also accepts 2.0 and 1e2.
  const replicas = String(Number(count.value));
  const published = port.value && String(Number(port.value));
  const run = async (event: Event) => {
    event.preventDefault();
    const query = new URLSearchParams({ image: image.value.trim(), replicas, ...(published && { port: published }) });
    try {
      await ask(`swarmer/swarm/services/${encodeURIComponent(called)}?${query}`, { method: "POST" });
      fields.forEach((field, at) => (field.value = EMPTY[at] ?? ""));
      location.hash = `#/services/${encodeURIComponent(called)}`;
    } catch (error) {
      refused.value = (error as Error).message;
    }
  };
  const publish = published && `--publish ${published} `;
  const compose = `services:\n  ${called}:\n    image: ${image.value.trim()}\n${published && `    ports: [${published}]\n`}    deploy:\n      replicas: ${replicas}\n`;
  const field = (label: string, signal: typeof image, more: object) => (
    <label>
      <span>{label}</span>
      <input value={signal.value} onInput={(event) => (signal.value = event.currentTarget.value)} {...more} />
    </label>
  );
  return (
    <>
      <header><div><h1>Run a service on {cluster}</h1></div></header>
      <form class="form" onSubmit={(event) => void run(event)}>
        {field("Image", image, { required: true, list: "images", placeholder: "nginx:1.29", autofocus: true })}
        <datalist id="images">{images.value.map((known) => <option key={known} value={`${registry}/${known}`} />)}</datalist>
        {field("Name", name, { placeholder: called || "web" })}
        {field("Replicas", count, { type: "number", min: 1, required: true })}
        {field("Container port", port, { type: "number", min: 1, max: 65535, placeholder: "none" })}
        <p class="dim small">If you enter a port, every node publishes it on a free port that the Swarm picks, and the service gets the DNS name {called || "NAME"}.service.{status.value?.dc}.{status.value?.stack}.</p>
        <Problem>{refused.value}</Problem>
        <div class="acts"><button class="btn main" disabled={!!stale.value || !called} title={stale.value}>Run {called || "service"}</button></div>
        {called && <Copy dim text={compose} as="Copy as Compose" />}
        {called && <Copy dim text={`docker service create --name ${quote(called)} --replicas ${replicas} ${publish}${quote(image.value.trim())}`} />}
      </form>
    </>
  );
}
