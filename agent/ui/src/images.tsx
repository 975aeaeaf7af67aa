import { useSignal } from "@preact/signals";
import { ago, ask, now, operator, seesCluster, stale, status, useAnswer } from "./api";
import { confirm } from "./dialog";
import { Copy, Empty, ForOperators, Rows, say } from "./parts";
import { type SwarmService, useSwarm } from "./swarm";

export interface Image {
  repository: string;
  tag: string | null;
  digest: string;
  bytes: number;
  /** In Unix seconds. */
  pushed: number;
}

/** As Docker writes it. */
export function size(bytes: number): string {
  const [unit, name] = bytes < 1e6 ? [1e3, "kB"] : bytes < 1e9 ? [1e6, "MB"] : [1e9, "GB"];
  return `${(bytes / unit).toFixed(unit === 1e9 ? 1 : 0)} ${name}`;
}

const short = (digest: string) => digest.replace(/^\w+:/, "").slice(0, 12);
export const nameOf = (image: Image) => (image.tag === null ? `${image.repository}@${image.digest}` : `${image.repository}:${image.tag}`);

/** The services that run it, or would after a restart. */
function users(image: Image, services: SwarmService[] | null): string[] {
  const uses = ({ image: used }: SwarmService) => used.endsWith(`@${image.digest}`) || used.endsWith(`/${nameOf(image)}`);
  return services?.filter(uses).map(({ name }) => name) ?? [];
}

const newestFirst = (one: Image, other: Image) =>
  one.repository.localeCompare(other.repository) ||
  other.pushed - one.pushed ||
  (other.tag ?? "").localeCompare(one.tag ?? "", undefined, { numeric: true });

export function Images({ at }: { at: string }) {
  const { answer: images, refused, change } = useAnswer<Image[]>(seesCluster ? "swarmer/images/" : "");
  const wanted = useSignal(at);
  const { answer: services } = useSwarm();
  const cluster = `${status.value?.stack}:${status.value?.dc}`;
  if (!seesCluster) return <ForOperators what="Images" />;
  if (refused.value && !images.value) return <Empty title="Cannot load the images">{refused.value}</Empty>;
  if (!images.value) return <p class="dim">Loading images…</p>;
  if (!images.value.length) {
    return <Empty title="No images yet">To push an image, run <Copy text={`docker push registry.service.${status.value?.dc}.${status.value?.stack}:5000/NAME`} /> on a node.</Empty>;
  }
  const remove = (image: Image) => {
    const name = nameOf(image);
    const act = async () => {
      await ask(`swarmer/images/${name.split("/").map(encodeURIComponent).join("/")}`, { method: "DELETE" });
      change((images) => (images ?? []).filter((image) => nameOf(image) !== name));
      say(`Removed ${name}`);
    };
    const costs = ["Nodes can no longer pull this image, and services cannot be rolled back to it."];
    confirm({ title: `Remove ${name} from ${cluster}?`, costs, button: "Remove the image", risk: true, act });
  };
  const fits = (image: Image) => `${nameOf(image)} ${image.digest}`.toLowerCase().includes(wanted.value.trim().toLowerCase());
  const found = images.value.filter(fits).sort(newestFirst);
  const repositories = new Set(images.value.map((image) => image.repository)).size;
  const count = (number: number, one: string, more: string) => `${number} ${number === 1 ? one : more}`;
  return (
    <>
      <header>
        <div><h1>{count(images.value.length, "image", "images")} in {count(repositories, "repository", "repositories")}</h1></div>
        <input type="search" class="narrow" aria-label="Search images" placeholder="Search images" value={wanted.value} onInput={(event) => (wanted.value = event.currentTarget.value)} />
      </header>
      <section class={stale.value ? "stale" : ""}>
        <table class="folds">
          <thead>
            <tr>
              {["Repository", "Tag"].map((title) => <th scope="col" key={title}>{title}</th>)}
              <th scope="col" class="only-wide">Digest</th>
              <th scope="col">Used by</th>
              <th scope="col" class="num only-wide">Size</th>
              <th scope="col" class="num">Pushed</th>
              <th />
            </tr>
          </thead>
          <Rows
            all={found}
            columns={7}
            row={(image, at) => {
              const used = users(image, services.value);
              const kept = stale.value || (used.length ? `This image is in use by ${used.join(", ")}` : "");
              const unknown = !services.value && <span class="dim">unknown</span>;
              return (
                <tr key={nameOf(image)}>
                  <td class={found[at - 1]?.repository === image.repository ? "again" : ""}>{image.repository}</td>
                  <td data-of="Tag">{image.tag ?? <span class="dim">none</span>}</td>
                  <td class="only-wide"><Copy dim text={short(image.digest)} /></td>
                  <td data-of={used.length || unknown ? "Used by" : undefined}>{unknown}{used.map((name) => <a key={name} class="tag" href={`#/services/${encodeURIComponent(name)}`}>{name}</a>)}</td>
                  <td class="num only-wide">{size(image.bytes)}</td>
                  <td class="num dim" data-of="Pushed">{ago(Math.max(0, now.value - image.pushed * 1000))}</td>
                  <td class="num">{operator && <button class="btn small" disabled={!!kept} title={kept} aria-label={`Remove ${nameOf(image)}`} onClick={() => remove(image)}>Remove…</button>}</td>
                </tr>
              );
            }}
          />
        </table>
        {!found.length && <p class="dim">No images match your search.</p>}
      </section>
    </>
  );
}
