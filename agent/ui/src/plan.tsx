// What a deploy or a rollback would change, as the Deploy page and the rollback dialog show it.
import type { JSX } from "preact";
import { type Risk, accepting } from "./api";
import { Mark, Text } from "./parts";
import { ServiceLink, Urls } from "./service-cells";

interface Change {
  key: string[];
  from: string | null;
  to: string | null;
  line?: number;
}

export interface Service {
  name: string;
  act: "create" | "update" | "keep" | "remove" | "leave";
  changes: Change[];
  how: string;
  line?: number;
}

export interface Plan {
  services: Service[];
  /** Networks, configs and secrets. */
  made: string[];
  problems: { code: string; fails: boolean; risk?: boolean; what: string }[];
  /** The server refuses a request with this ID if it would do something else than this plan. */
  id?: string;
  /** Where its services can be reached from outside. */
  addresses?: string[];
  /** The number of the deploy that was started. It is absent if there was nothing to do. */
  number?: number;
}

export const risksOf = ({ problems }: Plan): Risk[] => problems.filter(({ risk }) => risk);

/** Ties a request's query to the plan on the screen, and accepts that plan's risks. */
export const confirming = (query: string, { id }: Plan, risks: Risk[]): string => accepting(`?${query}${id ? `&plan=${id}` : ""}`, risks).slice(1);

const TAGS: Partial<Record<Service["act"], string>> = { create: "new", remove: "will be removed" };

export function Changes({ service, stack, linked }: { service: Service; stack: string; linked?: boolean }): JSX.Element {
  const name = service.name.replace(`${stack}_`, "");
  return (
    <li>
      <h3>{linked ? <ServiceLink name={service.name} label={name} /> : name} {service.act in TAGS && <span class="tag">{TAGS[service.act]}</span>}</h3>
      <dl class="kv">
        {service.changes.map(({ key, from, to }) => (
          <><dt>{key.at(-1)}</dt><dd>{from !== null && <s>{from}</s>} {to}</dd></>
        ))}
      </dl>
      <p>{service.how}</p>
    </li>
  );
}

export function PlannedChanges({ plan, stack }: { plan: Plan; stack: string }): JSX.Element {
  return (
    <>
      <ul class="diff">{plan.services.filter(({ act }) => act !== "keep").map((service) => <Changes key={service.name} service={service} stack={stack} />)}</ul>
      {plan.made.length > 0 && <p class="dim">Also created: {plan.made.join(", ")}.</p>}
      {plan.addresses && <p>Public URLs: <Urls urls={plan.addresses} /></p>}
    </>
  );
}

/** The problems that are no risks, as items of a list. */
export const checksOf = ({ problems }: Plan): JSX.Element[] => problems.filter(({ risk }) => !risk).map(({ fails, what }) => <li key={what}><Mark state={fails ? "bad" : "warn"} /><span><Text>{what}</Text></span></li>);
