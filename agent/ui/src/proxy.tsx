// The way in from outside: which names lead to which service, and until when their certificates hold.
import { ago, now, seesCluster, stale, status, useAnswer } from "./api";
import { Copy, Empty, ForOperators, Mark } from "./parts";
import { UrlState } from "./service-cells";
import { type ServiceList, useServiceList } from "./service-rows";

interface Site {
  Service: string;
  /** `shop.example.com/basket` */
  Places: string[];
  /** Names that lead to the first place. */
  Redirects: string[];
  Closed: boolean;
}

interface Certificate {
  Name: string;
  By: string;
  /** In Unix seconds; null: there is none yet. */
  Ends: number | null;
  Error: string;
}

interface Entry {
  Setting: { ca: string } | null;
  Sites?: Site[];
  Problems?: { Service: string; What: string }[];
  Certificates?: Certificate[];
}

/** Its certificate is renewed long before. */
const SOON = 10 * 24 * 3600_000;

const left = ({ Ends }: Certificate) => (Ends === null ? 0 : Ends * 1000 - now.value);
const host = (place: string) => place.split("/")[0] ?? place;

function until(certificate?: Certificate) {
  if (!certificate) return <span class="dim">being requested</span>;
  if (left(certificate) <= 0) return <b class="bad">{certificate.Ends === null ? "none yet" : "expired"}</b>;
  return <span class={left(certificate) < SOON ? "warn" : "dim"}>expires in {ago(left(certificate))}</span>;
}

function state({ Closed }: Site, place: string, { rows }: ServiceList) {
  if (Closed) return <><Mark state="bad" word="failing" /> blocked by an invalid label</>;
  const health = rows.flatMap(({ urls }) => urls).find(({ url }) => url === `https://${place}`);
  return <UrlState health={health ?? { url: place, condition: "unknown", reason: null, since: null }} />;
}

export function ProxyPage() {
  const { answer, refused } = useAnswer<Entry>(seesCluster ? "swarmer/entry" : "");
  const list = useServiceList();
  if (!seesCluster) return <ForOperators what="HTTPS proxy" />;
  if (refused.value && !answer.value) return <Empty title="Cannot load the proxy's status">{refused.value}</Empty>;
  if (!answer.value) return <p class="dim">Loading the proxy's status…</p>;
  const { Setting, Sites = [], Problems = [], Certificates = [] } = answer.value;
  const cluster = `${status.value?.stack}:${status.value?.dc}`;
  if (!Setting) {
    return <Empty title="The proxy is disabled">Run <Copy text={`swarmer proxy on --ca letsencrypt --cluster ${cluster}`} /> to serve HTTPS for every service that has the label swarmer.host.</Empty>;
  }
  if (!Sites.length && !Problems.length) {
    return <Empty title="No service has a host name yet">To give a service a host name, add the label <Copy text="swarmer.host: shop.example.com" /> under deploy.labels in its Compose file.</Empty>;
  }
  const failed = Certificates.filter(({ Error }) => Error);
  const places = Sites.flatMap((site) => site.Places.map((place) => ({ site, place })));
  return (
    <>
      <header><h1>The proxy serves {places.length === 1 ? "1 address" : `${places.length} addresses`}</h1></header>
      {(Problems.length > 0 || failed.length > 0) && (
        <ul class="findings">
          {Problems.map(({ Service, What }) => <li class="finding" key={`${Service} ${What}`}><Mark state="bad" /><div><h3>{Service}</h3><p>{What}</p></div></li>)}
          {failed.map(({ Name, Error }) => <li class="finding" key={Name}><Mark state="warn" /><div><h3>Cannot obtain a certificate for {Name}</h3><p>{Error}</p></div></li>)}
        </ul>
      )}
      <section class={stale.value ? "stale" : ""}>
        <table class="folds">
          <thead>
            <tr>{["Address", "Service", "State", "Certificate"].map((title) => <th scope="col" key={title}>{title}</th>)}</tr>
          </thead>
          <tbody>
            {places.map(({ site, place }) => (
              <tr key={place}>
                <td>{place.startsWith("*") ? place : <a href={`https://${place}`} rel="noreferrer" target="_blank">{place}</a>}</td>
                <td data-of="Service"><a class="tag" href={`#/services/${encodeURIComponent(site.Service)}`}>{site.Service}</a></td>
                <td data-of="State">{state(site, place, list)}</td>
                <td data-of="Certificate">{until(Certificates.find(({ Name }) => Name === host(place)))}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </section>
      <p class="dim">Certificate authority: {Setting.ca}. To see this in a terminal, run <Copy text={`swarmer proxy --cluster ${cluster}`} /></p>
    </>
  );
}
