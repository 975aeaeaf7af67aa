// The Compose file that is about to be deployed, as it was chosen or typed: it outlives a look at another page.
import { signal } from "@preact/signals";
import { confirm } from "./dialog";
import { guard } from "./unsaved";

export interface Given {
  /** The Compose file's name, and its text. */
  name: string;
  text: string;
  stack: string;
  prune: boolean;
  timeout: string;
  variables: Record<string, string>;
  /** What it refers to, by file name, in base64. */
  files: Record<string, string>;
}

const NOTHING: Given = { name: "compose.yml", text: "", stack: "", prune: false, timeout: "", variables: {}, files: {} };
export const given = signal(NOTHING);
/** What is in a file or in the cluster, too: the rest was typed here. */
let saved = NOTHING;

const isTyped = () => given.value.text.trim() !== "" && given.value.text !== saved.text;
const values = ({ stack, variables }: Given) => JSON.stringify([stack, variables]);
guard(() => isTyped() || values(given.value) !== values(saved));

/** Files that are called so say nothing about what is in them. */
const COMMON = /^(docker-)?(compose|stack)\.ya?ml$/;

export const baseName = (path: string) => path.split("/").pop() ?? path;

/** The stack's name as `swarmer deploy` derives it: the top-level `name`, or else the file's name. */
export function stackOf({ name, text }: Pick<Given, "name" | "text">): string {
  const declared = /^\uFEFF?name:[ \t]+(["']?)([\w.-]+)\1[ \t]*(#.*)?$/m.exec(text)?.[2];
  return declared ?? (COMMON.test(name) ? "" : name.replace(/\.ya?ml$/, ""));
}

/** The stack's name follows the file, unless the user has entered another name. */
export const stackAfter = (old: Given, file: Pick<Given, "name" | "text">): string => (!old.stack || old.stack === stackOf(old) ? stackOf(file) : old.stack);

async function base64(file: File): Promise<string> {
  const bytes = new Uint8Array(await file.arrayBuffer());
  let text = "";
  for (const byte of bytes) text += String.fromCharCode(byte);
  return btoa(text);
}

/** The first file with services is the Compose file; the others are what it refers to. */
export async function add(list: File[]) {
  let compose: { name: string; text: string } | undefined;
  const files: Given["files"] = {};
  for (const file of list) {
    const text = /\.ya?ml$/.test(file.name) ? await file.text() : "";
    if (!compose && /^services:/m.test(text)) compose = { name: file.name, text };
    else files[file.name] = await base64(file);
  }
  const take = async () => {
    const old = given.value;
    const stack = (compose && stackAfter(old, compose)) || old.stack;
    if (compose) saved = { ...saved, text: compose.text, stack: stack === old.stack ? saved.stack : stack };
    given.value = { ...old, ...compose, stack, files: { ...old.files, ...files } };
  };
  if (!compose || !isTyped()) return take();
  confirm({ title: `Replace what you typed with ${compose.name}?`, costs: ["Your unsaved text will be lost."], button: "Replace my text", risk: true, act: take });
}

/** The cluster has it now. */
export const isDeployed = (done: Given) => void (saved = done);

/** What is deployed is no draft: the next file begins with an empty page. */
export function begin() {
  if (given.value === saved) given.value = saved = NOTHING;
}
