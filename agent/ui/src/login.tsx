// The page for a browser that the agent has refused. Over HTTPS, it accepts a token.
import { useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { denied, hasToken, logInWith } from "./api";
import { Copy, Empty, Problem, Text } from "./parts";

/** A server's own port has a certificate that the browser usually cannot verify. The proxy has the default port. */
const IS_BEHIND_PROXY = location.port === "";

function findProblem(token: string): string {
  if (!/^swarmer-(operator|maintainer|deployer|viewer)-[\w-]+$/.test(token)) return "This is not a token for the web UI. An operator creates one with `swarmer token create viewer`.";
  const isRoot = token.startsWith("swarmer-operator-");
  return isRoot && !IS_BEHIND_PROXY ? "An operator token is accepted only at the address of `swarmer proxy ui`." : "";
}

function TokenForm(): JSX.Element {
  const [text, refused] = [useSignal(""), useSignal("")];
  const submit = (event: Event): void => {
    event.preventDefault();
    const token = text.value.trim();
    refused.value = findProblem(token);
    if (!refused.value) logInWith(token).catch((error: Error) => (refused.value = error.message));
  };
  return (
    <form class="begin void" onSubmit={submit}>
      <input type="password" aria-label="Token" placeholder="Token" value={text.value} onInput={(event) => (text.value = event.currentTarget.value)} />
      <button class="btn main">Log in</button>
      <Problem>{refused.value}</Problem>
    </form>
  );
}

export function Login(): JSX.Element {
  const hasForm = location.protocol === "https:";
  return (
    <main>
      <Empty title="The web UI requires a login">
        {hasForm && "Paste the token that an operator has given you. "}
        {!(hasForm && IS_BEHIND_PROXY) && <>For operator access, run <Copy text="sudo swarmer ui --code" /> on a node and open the URL that it prints. </>}
        {(hasToken || !IS_BEHIND_PROXY) && <Text>{denied.value}</Text>}
      </Empty>
      {hasForm && <TokenForm />}
    </main>
  );
}
